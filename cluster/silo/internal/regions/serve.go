package regions

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file is the sender's side of a link. Any silo can answer, from its own replica of ledger 0. ServeHTTP checks the secret
// (handshake.go), and then lets region.Serve write frames until the request, the HTTP server or the incarnation ends. region.Serve
// does no I/O itself, and uses a responder for that.
//
// A responder holds a read lock on Regions.serving while it may use the ledger, and closing the incarnation waits for that lock.
// write releases the lock while it sends. So after each send, the responder must check that its context has not ended.

const (
	binaryType = "application/octet-stream"
	// bodyTimeout bounds reading a request. sendTimeout bounds writing a frame, in addition to the time allowed for its size.
	bodyTimeout, sendTimeout = 10 * time.Second, time.Minute
)

// Handler answers other regions, across all incarnations of a silo.
type Handler struct {
	Secrets []string
	// Serving returns nil while the silo does not serve.
	Serving func() *Regions

	servers sync.Map // for each *http.Server, a context that ends at its Shutdown
}

// ServeHTTP implements http.Handler. A caller without a secret costs only a few hashes of its header.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	callerHandshake, responseHeader, frames, err := admit(r.Header.Get(header), h.Secrets)
	if err != nil {
		w.Header().Set("Connection", "close") // otherwise the server would read the body
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}

	s := h.Serving()
	if s == nil {
		http.Error(w, "the silo does not serve", http.StatusServiceUnavailable)
		return
	}

	// An attacker who has recorded a request could replay it. This check allows only one stream per request at a time on this
	// silo.
	if _, repeated := s.activeNonces.LoadOrStore(callerHandshake.nonce, nil); repeated {
		http.Error(w, "the request is being answered already", http.StatusConflict)
		return
	}
	defer s.activeNonces.Delete(callerHandshake.nonce)

	controller := http.NewResponseController(w) // if the writer does not support deadlines, none apply
	_ = controller.SetReadDeadline(time.Now().Add(bodyTimeout))
	request, err := io.ReadAll(http.MaxBytesReader(w, r.Body, region.MaxRequest))
	if err != nil || sumOf(request) != callerHandshake.sum {
		http.Error(w, "the request body does not match the checksum in the header", http.StatusBadRequest)
		return
	}

	_ = controller.SetReadDeadline(time.Time{})
	w.Header().Set(header, responseHeader)
	w.Header().Set("Content-Type", binaryType)
	w.Header().Set("Cache-Control", "no-store, no-transform")
	w.Header().Set("X-Accel-Buffering", "no") // for nginx

	ctx, cancel := context.WithCancel(s.Life.Context())
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()
	defer context.AfterFunc(h.shutdownOf(r), cancel)()

	s.serving.RLock()
	defer s.serving.RUnlock()

	if s.Life.Err() == nil {
		resp := &responder{Regions: s, ctx: ctx, w: w, controller: controller, frames: frames, seen: s.state.Load(), start: s.Views.Lull.Now()}
		if callerHandshake.has(wantsControl) {
			resp.controlWriter = &controlWriter{caller: callerHandshake}
		}

		err = region.Serve(region.Sender{Ledger: s.Ledger, Host: resp, Caller: callerHandshake.from, FrameBytes: s.FrameBytes, Page: s.Page}, request)
		s.Logger.Debug("a stream to another region has ended", "region", callerHandshake.from, "error", err)
	}
}

// shutdownOf returns a context that ends when the request's server is shut down. Otherwise Shutdown would wait forever for a
// stream.
func (h *Handler) shutdownOf(r *http.Request) context.Context {
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return context.Background()
	}

	ctx, cancel := context.WithCancel(context.Background())
	running, known := h.servers.LoadOrStore(server, ctx)
	if known {
		cancel()
	} else {
		server.RegisterOnShutdown(cancel)
	}

	return running.(context.Context)
}

// responder is the region.Host of one stream.
type responder struct {
	*Regions
	ctx           context.Context
	w             io.Writer
	controller    *http.ResponseController
	frames        *frameCipher
	controlWriter *controlWriter // nil if the caller reads no control messages
	seen          *state         // the state when Await last returned
	start         time.Time
}

// Now implements region.Host.
func (resp *responder) Now() time.Duration { return resp.Views.Lull.Now().Sub(resp.start) }

// Send implements region.Host.
func (resp *responder) Send(frame []byte) error {
	var sealed []byte
	if resp.controlWriter != nil {
		messages, err := resp.controlWriter.due(resp.Regions, resp.Now(), frame)
		if err != nil {
			return err
		}

		for _, message := range messages {
			sealed = resp.frames.seal(sealed, message)
		}
	}

	if err := resp.write(resp.frames.seal(sealed, frame)); err != nil {
		return err
	}

	return resp.ctx.Err() // the ledger may have been closed meanwhile
}

func (resp *responder) write(sealed []byte) error {
	resp.serving.RUnlock() // a receiver that does not read must not keep the silo from stopping
	defer resp.serving.RLock()

	_ = resp.controller.SetWriteDeadline(time.Now().Add(sendTimeout + region.TimeFor(uint64(len(sealed)))))
	interrupted := make(chan struct{})
	stop := context.AfterFunc(resp.ctx, func() { // Write does not see the context
		_ = resp.controller.SetWriteDeadline(time.Now())
		close(interrupted)
	})

	defer func() {
		if stop() {
			_ = resp.controller.SetWriteDeadline(time.Time{})
		} else {
			<-interrupted // the writer must not be used after the handler has returned
		}
	}()

	_, err := resp.w.Write(sealed)
	if err == nil {
		err = resp.controller.Flush()
	}

	return err
}

// Await implements region.Host. It returns when the ledger's region has changed since the last return, or after d.
func (resp *responder) Await(d time.Duration) error {
	tick := time.NewTicker(d)
	defer tick.Stop()

	select {
	case <-resp.seen.replaced:
	case <-resp.Views.Lull.Tick(tick):
	case <-resp.ctx.Done():
	}

	resp.seen = resp.state.Load()
	return resp.ctx.Err()
}

// CatchUp implements region.Host.
func (resp *responder) CatchUp() error {
	_, err := resp.Regions.CatchUp(resp.ctx)
	return err
}

// States implements region.Host. It reads the variables for a transfer. Its errors go to the other region, so they name no
// key.
func (resp *responder) States(variables []wire.ID, pos uint64, limit int, each func(wire.ID, []byte) error) error {
	var checked *view.Table
	for _, id := range variables {
		ctx, cancel := context.WithTimeout(resp.ctx, sendTimeout)
		deltas, err := resp.Variables.Export(ctx, id, pos, limit)
		cancel()

		if errors.Is(err, wire.ErrNoSuchKind) {
			return commit.LinkLacks.Errorf("a silo of region %q lacks the global variable %.100q, so it cannot send states. "+
				"Give all its silos a build that has it, or run siloctl drop-global",
				resp.Settings.Name, id.Kind())
		} else if err != nil { // the error's text contains the key
			return cmp.Or[error](resp.ctx.Err(), commit.LinkUnreachable.Errorf("region %q cannot read a variable of %.100q, "+
				"so it cannot send states. See siloctl status there, and start its silos that are down",
				resp.Settings.Name, id.Kind()))
		}

		// region.Serve relies on the region.Record, which reflects a change of the members only after the leader's next
		// reconciliation. The method Overlooks reports whether there is a loss of replicas, or an outage, that the record does
		// not show yet.
		if members := resp.Views.Current(); members != checked {
			if rec, _ := region.ReadRecord(resp.Ledger); rec.Repair.Overlooks(resp.recordInputs(nil, members)) {
				return commit.LinkUnreachable.Errorf("region %q sends no states, "+
					"because silos with replicas are down or have been removed. If this lasts, see siloctl status there, and finish its upgrade",
					resp.Settings.Name)
			}

			checked = members
		}

		for delta := range deltas {
			if err := each(id, delta); err != nil {
				return err
			}
		}
	}

	return nil
}
