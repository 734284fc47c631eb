// Package payment is a small payment service over HTTP, and its client. The service is as unreliable as a real one on a bad day.
//
//	POST /charges  Idempotency-Key: K  {"order": …, "card": …, "cents": …}  200, or 402 if the card is declined
//	POST /refunds  Idempotency-Key: K                                       200: the charge with that key is refunded
//
// A key is charged at most once. Refunding a key that was never charged succeeds, and a later charge with it gets 409.
package payment

import (
	"encoding/json"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Cards with which something always goes wrong.
const (
	// Declined is never charged.
	Declined = "declined"
	// Silent is charged, but the answer is always lost.
	Silent = "silent"
)

const (
	keyHeader  = "Idempotency-Key"
	maxKey     = 255
	maxRequest = 4 << 10
	// stall is the longest time for which a request hangs.
	stall = time.Second
)

// Charge is money that is taken from a card.
type Charge struct {
	Order    string `json:"order"`
	Card     string `json:"card"`
	Cents    int64  `json:"cents"`
	Refunded bool   `json:"-"`
}

// fault is what happens to one request.
type fault int

const (
	refused    fault = iota // it gets 503, without an effect
	unanswered              // it takes effect, and hangs
	late                    // it hangs, and takes effect after its sender has given up
	none
)

// Server is the service. It keeps its records in memory.
type Server struct {
	mu           sync.Mutex
	rng          *rand.Rand
	faultRate    float64
	faults       int
	charges      map[string]Charge // by key
	refundedKeys map[string]bool   // keys that were refunded
}

// NewServer returns a service that mishandles the fraction faultRate of its requests, from 0 to 1.
func NewServer(seed uint64, faultRate float64) *Server {
	return &Server{rng: rand.New(rand.NewPCG(seed, 0x706179)), faultRate: faultRate, charges: map[string]Charge{}, refundedKeys: map[string]bool{}}
}

// ServeHTTP serves both paths.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var c Charge
	key := r.Header.Get(keyHeader)
	isCharge := r.URL.Path == "/charges"
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	switch {
	case r.Method != http.MethodPost || !isCharge && r.URL.Path != "/refunds":
		http.Error(w, "there are POST /charges and POST /refunds", http.StatusNotFound)
		return
	case key == "" || len(key) > maxKey:
		http.Error(w, "give an "+keyHeader+" of 1 to 255 bytes", http.StatusBadRequest)
		return
	case err != nil || isCharge && (json.Unmarshal(body, &c) != nil || c.Cents <= 0):
		http.Error(w, "a charge is JSON of up to 4 KiB, with order, card and positive cents", http.StatusBadRequest)
		return
	}

	f := s.pickFault(c.Card)
	if f == refused {
		http.Error(w, "try again later", http.StatusServiceUnavailable)
		return
	}

	if f == late {
		time.Sleep(stall)
	}

	status := http.StatusOK
	if isCharge {
		status = s.charge(key, c)
	} else {
		s.refund(key)
	}

	if f == unanswered {
		select {
		case <-r.Context().Done():
		case <-time.After(stall):
		}
		status = http.StatusGatewayTimeout
	}

	w.WriteHeader(status)
}

func (s *Server) pickFault(card string) fault {
	s.mu.Lock()
	defer s.mu.Unlock()

	f := unanswered
	if card != Silent {
		if s.rng.Float64() >= s.faultRate {
			return none
		}
		f = fault(s.rng.IntN(int(none)))
	}

	s.faults++
	return f
}

func (s *Server) charge(key string, c Charge) (status int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch _, charged := s.charges[key]; {
	case s.refundedKeys[key]:
		return http.StatusConflict
	case c.Card == Declined:
		return http.StatusPaymentRequired
	case !charged:
		s.charges[key] = c
	}

	return http.StatusOK
}

func (s *Server) refund(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.refundedKeys[key] = true
	if c, charged := s.charges[key]; charged {
		c.Refunded = true
		s.charges[key] = c
	}
}

// Books returns all charges, and how many requests were mishandled.
func (s *Server) Books() (charges []Charge, faults int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.charges)), s.faults
}
