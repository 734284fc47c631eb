package main

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/samples/chat"
)

// This file serves the plain page, whose browser does not talk to a silo itself. For each open page, a pageConn registers an
// observer with the room, and passes the messages on as server-sent events. Calls of observers can be lost. So each call carries
// the position of the previous message, and the pageConn fills a gap from the stream.

//go:embed page
var files embed.FS

// site serves the page and its requests.
type site struct{ silos grains.Caller }

func newSite(silos grains.Caller) http.Handler {
	s := site{silos}
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // cannot happen: the name matches the go:embed directive
	}

	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServerFS(page))
	mux.HandleFunc("GET /rooms/{room}/messages", s.follow)
	mux.HandleFunc("POST /rooms/{room}/messages", s.say)

	// Reject cross-origin requests, so that other sites cannot post in a visitor's name.
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		mux.ServeHTTP(w, r)
	}))
}

// say posts a message from the form fields who and text.
func (s site) say(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	if err := r.ParseForm(); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), 15*time.Second)
	defer cancel()

	m := chat.Message{Who: r.PostForm.Get("who"), Text: r.PostForm.Get("text")}
	err := chat.GetRoom(s.silos, chat.RoomName(r.PathValue("room"))).Say(ctx, m)
	switch {
	case err == nil:
		w.WriteHeader(http.StatusNoContent)
	case errors.Is(err, chat.ErrRoom), errors.Is(err, chat.ErrName), errors.Is(err, chat.ErrText):
		http.Error(w, err.Error(), http.StatusBadRequest)
	default:
		slog.Error("a message was not sent", slog.Any("error", err))
		http.Error(w, "The message may not have been sent. Try again.", http.StatusServiceUnavailable)
	}
}

// follow sends the messages of a room as server-sent events. It starts with the most recent ones, or with those after the
// browser's Last-Event-ID, and continues with all new messages.
func (s site) follow(w http.ResponseWriter, r *http.Request) {
	name := chat.RoomName(r.PathValue("room"))
	if err := name.Check(); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	v := pageConn{site: s, room: name, out: w, flush: http.NewResponseController(w).Flush, incoming: make(chan notification, 64)} // absorbs bursts
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		seen, err := strconv.ParseUint(last, 10, 64)
		if err != nil {
			http.Error(w, fmt.Sprintf("Last-Event-ID %q is not the id of a message", last), http.StatusBadRequest)
			return
		}

		v.seen = stream.Position(seen)
	}

	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	if err := v.run(r.Context()); err != nil && r.Context().Err() == nil {
		slog.Warn("a page has to connect again", slog.Any("error", err)) // browsers reconnect automatically
	}
}

// pageConn is the connection of one open page. It is a Guest of the room.
type pageConn struct {
	site
	room     chat.RoomName
	out      http.ResponseWriter
	flush    func() error
	incoming chan notification
	seen     stream.Position // the page has all messages up to this position
}

type notification struct {
	chat.Message
	at, after stream.Position
}

// Said implements chat.Guest. If a slow page's buffer is full, the message is dropped here and read from the stream later.
func (v *pageConn) Said(_ context.Context, m chat.Message, at, after stream.Position) {
	select {
	case v.incoming <- notification{m, at, after}:
	default:
	}
}

func (v *pageConn) run(ctx context.Context) error {
	room := chat.GetRoom(v.silos, v.room)
	ref, stop, err := chat.ObserveGuest(v.silos, v)
	if err != nil {
		return err
	}
	defer stop() // makes the room forget the guest

	for {
		past, err := room.Enter(ctx, ref)
		if err != nil {
			return err
		}

		v.seen = max(v.seen, past.Recent)
		if err := v.catchUp(ctx, past.Last); err != nil {
			return err
		}
		if err := v.listen(ctx); err != nil {
			return err
		}
	}
}

// catchUp sends the messages that the page is missing, up to the position target.
func (v *pageConn) catchUp(ctx context.Context, target stream.Position) error {
	if v.seen >= target {
		return v.flush()
	}

	for e, err := range chat.Messages.At(v.silos, v.room).Events(ctx, v.seen) {
		if err != nil {
			return err
		}
		if err := v.send(e.Value, e.At); err != nil {
			return err
		}
		if e.At >= target {
			break
		}
	}

	return nil
}

// listen forwards new messages until it is time to renew the subscription with Enter.
func (v *pageConn) listen(ctx context.Context) error {
	renew := time.NewTimer(chat.Stay / 2)
	defer renew.Stop()

	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-renew.C:
			return nil
		case m := <-v.incoming:
			var err error
			switch {
			case m.at <= v.seen:
			case m.after > v.seen:
				err = v.catchUp(ctx, m.at)
			default:
				err = v.send(m.Message, m.at)
			}

			if err != nil {
				return err
			}
		}
	}
}

func (v *pageConn) send(m chat.Message, at stream.Position) error {
	b, err := json.Marshal(map[string]any{"who": m.Who, "text": m.Text, "time": m.Sent})
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(v.out, "id: %d\ndata: %s\n\n", at, b); err != nil {
		return err
	}

	v.seen = at
	return v.flush()
}
