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

// A silo that is new, or has been down, asks other silos for their copies of the schemas before it opens its logs. Correctness
// does not depend on an answer, because the ledger makes the final decision. The benefit is that a silo that is refused at this
// point has not stored anything or joined the cluster.

// ExchangeConfig holds the dependencies of an [Exchange].
type ExchangeConfig struct {
	Self    *identity.Self
	Judge   *Judge      // the schema compatibility checker
	Serving func() bool // called only after the incarnation has registered in the record
}

// Exchange requests other silos' copies of the schemas, and answers their requests.
type Exchange struct {
	ExchangeConfig
}

// NewExchange returns the Exchange of an incarnation. It starts nothing.
func NewExchange(c ExchangeConfig) *Exchange {
	return &Exchange{ExchangeConfig: c}
}

// copyRequest asks for a page (a chunk of bytes) of a silo's copy of the schemas. It travels as JSON, like the answer.
type copyRequest struct {
	Serial uint64 `json:"serial"` // the serial number of the requester's own copy
	Sum    uint64 `json:"sum"`    // the hash of that copy
	From   int    `json:"from"`   // an offset into the encoded copy
}

// copyAnswer is the response to a copyRequest. It has no page if the requester's copy is the same, or newer.
type copyAnswer struct {
	Serves view.SiloID `json:"serves"` // the responding silo's store, if that silo is serving
	Serial uint64      `json:"serial"`
	Sum    uint64      `json:"sum"`
	Size   int         `json:"size"`
	Page   []byte      `json:"page"`
}

// copyPageSize is the size of a page in bytes. It fits any Config.MaxMessage.
const copyPageSize = link.Overhead / 2

// Serve is the handler of link.ServiceSchemas.
func (s *Exchange) Serve(_ context.Context, payload []byte) ([]byte, error) {
	var r copyRequest
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, err
	}

	known, file := s.Judge.Kept() // this silo's copy, and its encoding
	answer := copyAnswer{Serial: known.Serial, Sum: xxh3.Hash(file), Size: len(file)}
	if s.Judge.registered.Load() && s.Serving() {
		answer.Serves = s.Self.ID
	}
	if answer.Serial >= r.Serial && answer.Sum != r.Sum && r.From >= 0 && r.From < len(file) {
		answer.Page = file[r.From:min(r.From+copyPageSize, len(file))]
	}

	return json.Marshal(answer)
}

func (s *Exchange) requestPage(ctx context.Context, addr string, r copyRequest) (a copyAnswer, err error) {
	b, _ := json.Marshal(r) // cannot fail: only numbers
	b, err = s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceSchemas, b)
	if err != nil {
		return a, err
	}

	return a, json.Unmarshal(b, &a)
}

// JudgeByOthers checks the build against the newest copy that the silos at addrs have, and against the builds of those silos that
// are serving.
func (s *Exchange) JudgeByOthers(ctx context.Context, addrs []string) error {
	if len(s.Judge.Build.Schemas) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, identity.AskTimeout)
	defer cancel()

	known, file := s.Judge.Kept()
	request := copyRequest{Serial: known.Serial, Sum: xxh3.Hash(file)}
	answers := make([]copyAnswer, len(addrs))

	var (
		wg        sync.WaitGroup
		mu        sync.Mutex
		isCurrent bool
	)

	for i, addr := range addrs {
		wg.Go(func() {
			a, err := s.requestPage(ctx, addr, request)
			remoteCopy := builds.Known{}
			if err == nil && len(a.Page) > 0 {
				remoteCopy, err = s.fetchRemainingPages(ctx, addr, request, a)
			}

			if err != nil { // the silo is down
				return
			}

			mu.Lock()
			defer mu.Unlock()

			// Take the newest copy. Among equal copies, prefer that of a serving silo. Only such a copy is current, meaning that
			// it knows the progress of the backfills, which convert stored values to new versions. An answer without a page means
			// that the other silo has the same copy as this one.
			answers[i] = a
			if a.Serial > known.Serial || a.Serial == known.Serial && a.Serves != "" {
				isCurrent = a.Serves != ""
				if len(a.Page) > 0 {
					known = remoteCopy
				}
			}
		})
	}

	wg.Wait()
	if err := s.Judge.check(known, isCurrent); err != nil {
		return err
	}

	var serving []view.SiloID
	for _, a := range answers {
		if a.Serves != "" && a.Serves != s.Self.ID {
			serving = append(serving, a.Serves)
		}
	}

	// This silo does not know the membership yet, so it passes an empty table.
	return s.Judge.checkAlongside(s.Self.Store, known, &view.Table{}, serving)
}

// fetchRemainingPages fetches the pages that follow the first.
func (s *Exchange) fetchRemainingPages(ctx context.Context, addr string, r copyRequest, first copyAnswer) (builds.Known, error) {
	file := first.Page
	for len(file) < min(first.Size, maxCopyBytes) {
		r.From = len(file)
		a, err := s.requestPage(ctx, addr, r)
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
