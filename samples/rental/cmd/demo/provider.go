package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
)

// The provider declines one amount, and cannot process another. Both are in cents.
const declinedCents, failingCents = 1300, 6600

// provider is a fake that prints the requests it receives. It moves no money, and sends no mail.
type provider struct{ site, secret string }

func (p provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Reference, To, Subject, Path string
		Cents                        int32
	}

	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	switch r.URL.Path {
	case "/mail":
		fmt.Printf("mail to %q: %q %s\n", request.To, request.Subject, p.site+request.Path)
	case "/refund":
		fmt.Printf("refund for %q\n", request.Reference)
	case "/charge":
		fmt.Printf("charge of %d cents for %q\n", request.Cents, request.Reference)
		if request.Cents == failingCents {
			http.Error(w, "this amount always fails", http.StatusServiceUnavailable)
			return
		}

		for range 2 { // Real providers also repeat events, and may send them before their response.
			if err := p.report(r.Context(), request.Reference, request.Cents != declinedCents); err != nil {
				http.Error(w, err.Error(), http.StatusBadGateway)
				return
			}
		}
	default:
		http.NotFound(w, r)
	}
}

// report calls the webhook.
func (p provider) report(ctx context.Context, reference string, paid bool) error {
	body, err := json.Marshal(map[string]any{"reference": reference, "paid": paid})
	if err != nil {
		return err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, p.site+"/webhooks/payments", bytes.NewReader(body))
	if err != nil {
		return err
	}

	mac := hmac.New(sha256.New, []byte(p.secret))
	mac.Write(body)
	request.Header.Set("Signature", hex.EncodeToString(mac.Sum(nil)))
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the webhook has answered %s", response.Status)
	}

	return nil
}
