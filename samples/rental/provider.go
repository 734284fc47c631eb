package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/rental/equipment"
	"github.com/martinelli-go/martinelli/txn"
)

// provider is the client of a service for payments and mail, which cmd/demo imitates. Replace it by your providers' libraries.
type provider struct{ url, secret string }

func (p provider) Charge(ctx context.Context, key, reference string, cents int32) error {
	return p.post(ctx, "/charge", map[string]any{"key": key, "reference": reference, "cents": cents})
}

func (p provider) Refund(ctx context.Context, key, reference string) error {
	return p.post(ctx, "/refund", map[string]any{"key": key, "reference": reference})
}

func (p provider) Mail(ctx context.Context, address, subject, path string) error {
	return p.post(ctx, "/mail", map[string]any{"to": address, "subject": subject, "path": path})
}

// post leaves the response body out of its errors. The body might contain an e-mail address, and sagas store their errors.
func (p provider) post(ctx context.Context, path string, fields map[string]any) error {
	body, err := json.Marshal(fields)
	if err != nil {
		return err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url+path, bytes.NewReader(body))
	if err != nil {
		return err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the provider has answered %s with %s", path, response.Status)
	}

	return nil
}

// webhook passes the result of a payment to its run of the saga equipment.Deposit. Rules do not apply to HTTP handlers, so it
// checks the provider's signature.
func webhook(c grains.Caller, secret string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 64<<10))
		if err != nil || !isSigned(body, r.Header.Get("Signature"), secret) {
			http.Error(w, "the signature does not match the body", http.StatusUnauthorized)
			return
		}

		var event struct {
			Reference string
			Paid      bool
		}
		if err := json.Unmarshal(body, &event); err != nil || event.Reference == "" {
			http.Error(w, "send JSON with the fields reference and paid", http.StatusBadRequest)
			return
		}

		// A run that has ended has already requested its refund, so the provider need not resend the event.
		err = equipment.Paid.Send(r.Context(), equipment.Deposit.At(c, event.Reference), event.Paid)
		if err != nil && !errors.Is(err, txn.ErrTooLate) && !errors.Is(err, txn.ErrNoRun) {
			slog.Warn("the result of a payment was not stored", "reference", event.Reference, "error", err)
			http.Error(w, "send the event again later", http.StatusServiceUnavailable)
		}
	}
}

func isSigned(body []byte, signature, secret string) bool {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(body)
	got, err := hex.DecodeString(signature)
	return err == nil && hmac.Equal(got, mac.Sum(nil))
}
