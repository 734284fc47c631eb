package schemas

import (
	"context"
	"encoding/json"
	"errors"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo that is new, or was away, asks others for their copies of the schemas before it opens its logs. Nothing depends
// on an answer: the ledger has the last word. But a silo that is refused now has stored nothing, and joined nothing.

// ExchangeConfig is what [Exchange] depends on.
type ExchangeConfig struct {
	Self    *identity.Self
	Judge   *Judge
	Serving func() bool // is asked only after the incarnation has entered the record
}

// Exchange asks other silos for their copies, and answers them.
type Exchange struct {
	ExchangeConfig
}

// NewExchange returns the Exchange of an incarnation. It starts nothing.
func NewExchange(c ExchangeConfig) *Exchange {
	return &Exchange{ExchangeConfig: c}
}

// copyRequest asks for a page of a silo's copy. It travels as JSON, like the answer.
type copyRequest struct {
	Serial uint64 `json:"serial"` // of the asker's own copy
	Sum    uint64 `json:"sum"`    // the hash of that copy
	From   int    `json:"from"`   // a position in the encoding
}

// copyAnswer has no page if the asker's copy is the same, or newer.
type copyAnswer struct {
	Serves view.SiloID `json:"serves"` // the silo's store, if it serves
	Serial uint64      `json:"serial"`
	Sum    uint64      `json:"sum"`
	Size   int         `json:"size"`
	Page   []byte      `json:"page"`
}

// copyPage fits any Config.MaxMessage.
const copyPage = link.Overhead / 2

// Serve is the handler of link.ServiceSchemas.
func (s *Exchange) Serve(_ context.Context, payload []byte) ([]byte, error) {
	var r copyRequest
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, err
	}

	k, file := s.Judge.Kept()
	a := copyAnswer{Serial: k.Serial, Sum: xxh3.Hash(file), Size: len(file)}
	if s.Judge.entered.Load() && s.Serving() {
		a.Serves = s.Self.ID
	}
	if a.Serial >= r.Serial && a.Sum != r.Sum && r.From >= 0 && r.From < len(file) {
		a.Page = file[r.From:min(r.From+copyPage, len(file))]
	}

	return json.Marshal(a)
}

func (s *Exchange) askCopy(ctx context.Context, addr string, r copyRequest) (a copyAnswer, err error) {
	b, _ := json.Marshal(r) // numbers
	b, err = s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceSchemas, b)
	if err != nil {
		return a, err
	}

	return a, json.Unmarshal(b, &a)
}

// JudgeByOthers judges the build by the newest copy that some silos have, and by the builds of those that serve.
func (s *Exchange) JudgeByOthers(ctx context.Context, addrs []string) error {
	if len(s.Judge.Build.Schemas) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, identity.AskTimeout)
	defer cancel()

	k, file := s.Judge.Kept()
	request := copyRequest{Serial: k.Serial, Sum: xxh3.Hash(file)}
	answers := make([]copyAnswer, len(addrs))

	var (
		asks    sync.WaitGroup
		mu      sync.Mutex
		current bool
	)

	for i, addr := range addrs {
		asks.Go(func() {
			a, err := s.askCopy(ctx, addr, request)
			theirs := builds.Known{}
			if err == nil && len(a.Page) > 0 {
				theirs, err = s.pullCopy(ctx, addr, request, a)
			}

			if err != nil { // it is down
				return
			}

			mu.Lock()
			defer mu.Unlock()

			// Take the newest copy, and of equal ones that of a silo that serves. Only such a copy is current: it knows how
			// far the backfills have come. An answer without a page has the same copy as this silo.
			answers[i] = a
			if a.Serial > k.Serial || a.Serial == k.Serial && a.Serves != "" {
				current = a.Serves != ""
				if len(a.Page) > 0 {
					k = theirs
				}
			}
		})
	}

	asks.Wait()
	if err := s.Judge.judge(k, current); err != nil {
		return err
	}

	var serving []view.SiloID
	for _, a := range answers {
		if a.Serves != "" && a.Serves != s.Self.ID {
			serving = append(serving, a.Serves)
		}
	}

	// This silo has no view yet, so the table is empty.
	return s.Judge.judgeBeside(s.Self.Store, k, &view.Table{}, serving)
}

// pullCopy fetches the pages that follow the first.
func (s *Exchange) pullCopy(ctx context.Context, addr string, r copyRequest, first copyAnswer) (builds.Known, error) {
	file := first.Page
	for len(file) < min(first.Size, copyLimit) {
		r.From = len(file)
		a, err := s.askCopy(ctx, addr, r)
		if err != nil {
			return builds.Known{}, err
		}
		if a.Sum != first.Sum || len(a.Page) == 0 {
			return builds.Known{}, errors.New("the copy has changed")
		}

		file = append(file, a.Page...)
	}

	return builds.Decode(file)
}
