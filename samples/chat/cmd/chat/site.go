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

// This file serves the plain page, whose browser does not talk to a silo itself. For each open page, a visit registers an
// observer with the room, and passes the messages on as server-sent events. Calls of observers can be lost. So each one
// names the position of the message before it, and the visit fills a gap from the stream.

//go:embed page
var files embed.FS

// site is the page, and what it asks for.
type site struct{ silos grains.Caller }

func newSite(silos grains.Caller) http.Handler {
	s := site{silos}
	page, err := fs.Sub(files, "page")
	if err != nil {
		panic(err) // the name is that of the directive
	}

	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServerFS(page))
	mux.HandleFunc("GET /rooms/{room}/messages", s.follow)
	mux.HandleFunc("POST /rooms/{room}/messages", s.say)

	// Pages of other sites cannot speak here in a visitor's name.
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		mux.ServeHTTP(w, r)
	}))
}

// say posts a message: the fields who and text of a form.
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

// follow sends the messages of a room as server-sent events: the last ones, or those after the one that the browser names,
// and all that come.
func (s site) follow(w http.ResponseWriter, r *http.Request) {
	name := chat.RoomName(r.PathValue("room"))
	if err := name.Check(); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	v := visit{site: s, room: name, to: w, flush: http.NewResponseController(w).Flush, said: make(chan said, 64)} // more than come at once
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
		slog.Warn("a page has to connect again", slog.Any("error", err)) // browsers do by themselves
	}
}

// visit is one page that is open. It is a Guest of the room.
type visit struct {
	site
	room  chat.RoomName
	to    http.ResponseWriter
	flush func() error
	said  chan said
	seen  stream.Position // the page has everything up to there
}

type said struct {
	chat.Message
	at, after stream.Position
}

// Said implements chat.Guest. What a slow page has no room for is read from the stream later.
func (v *visit) Said(_ context.Context, m chat.Message, at, after stream.Position) {
	select {
	case v.said <- said{m, at, after}:
	default:
	}
}

func (v *visit) run(ctx context.Context) error {
	room := chat.GetRoom(v.silos, v.room)
	ref, stop, err := chat.ObserveGuest(v.silos, v)
	if err != nil {
		return err
	}
	defer stop() // the room forgets the guest then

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

// catchUp sends what the page lacks up to a position.
func (v *visit) catchUp(ctx context.Context, to stream.Position) error {
	if v.seen >= to {
		return v.flush()
	}

	for e, err := range chat.Messages.At(v.silos, v.room).Events(ctx, v.seen) {
		if err != nil {
			return err
		}
		if err := v.send(e.Value, e.At); err != nil {
			return err
		}
		if e.At >= to {
			break
		}
	}

	return nil
}

// listen sends what is said, until it is time to enter again.
func (v *visit) listen(ctx context.Context) error {
	again := time.NewTimer(chat.Stay / 2)
	defer again.Stop()

	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-again.C:
			return nil
		case m := <-v.said:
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

func (v *visit) send(m chat.Message, at stream.Position) error {
	b, err := json.Marshal(map[string]any{"who": m.Who, "text": m.Text, "time": m.Sent})
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(v.to, "id: %d\ndata: %s\n\n", at, b); err != nil {
		return err
	}

	v.seen = at
	return v.flush()
}
