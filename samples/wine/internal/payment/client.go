package payment

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// ErrDeclined is the only error after which the card was certainly not charged.
var ErrDeclined = errors.New("the payment service has declined the card")

// Client sends requests to the service. Its caller retries those that fail.
type Client struct {
	URL  string // without a path
	HTTP *http.Client
}

// Charge charges a card, unless that was done with this key before.
func (c *Client) Charge(ctx context.Context, key string, charge Charge) error {
	body, err := json.Marshal(charge)
	if err != nil {
		return err
	}
	return c.post(ctx, "/charges", key, body)
}

// Refund undoes the charge with that key, whether it was made or is still on its way.
func (c *Client) Refund(ctx context.Context, key string) error {
	return c.post(ctx, "/refunds", key, nil)
}

func (c *Client) post(ctx context.Context, path, key string, body []byte) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL+path, bytes.NewReader(body))
	if err != nil {
		return err
	}

	r.Header.Set(keyHeader, key)
	answer, err := c.HTTP.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()

	switch answer.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusPaymentRequired:
		return ErrDeclined
	}

	return fmt.Errorf("the payment service answers POST %s with %s", path, answer.Status)
}
