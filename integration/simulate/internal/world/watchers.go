package world

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
)

// This file watches a map by the server-sent events of Silo.API. The watchers at one silo share its copy of the map.

// httpWatcher is one principal's watch of a map with values of type V.
type httpWatcher[V comparable] struct {
	*world
	name, path string
	// It pauses after each update. It connects again at the first update that comes after restart, unless that is zero.
	pause, restart time.Duration
	check          func(shown map[int64]V) error
	shown          atomic.Pointer[map[int64]V]
}

// watchByHTTP starts three watchers of a map: one is prompt, one is slow, and one starts again every few seconds. They check each
// value that they show. The result waits until the value of each passes a final check.
func watchByHTTP[V comparable](w *world, variable string, check func(shown map[int64]V) error) (await func(final func(map[int64]V) error)) {
	all := []*httpWatcher[V]{{name: "prompt"}, {name: "slow", pause: time.Second}, {name: "restless", restart: 2 * time.Second}}
	for _, h := range all {
		h.world = w
		h.path = "/variables/" + variable
		h.check = check
		go h.run()
	}

	return func(final func(map[int64]V) error) {
		for _, h := range all {
			w.eventually("shared-watches", func(context.Context) error {
				if shown := h.shown.Load(); shown != nil {
					return final(*shown)
				}
				return fmt.Errorf("the %s watcher of %s has got no value", h.name, h.path)
			})
		}
	}
}

// run prefers the first silo that serves, so that the watchers meet.
func (h *httpWatcher[V]) run() {
	for backoff.Sleep(h.alive, 300*time.Millisecond) {
		if silos := h.main.serving(); len(silos) > 0 {
			p := pick(silos[0], silos[0], pick(silos...))
			h.note("the %s watcher of %s has left %s: %v", h.name, h.path, p.name, h.watchAt(p))
		}
	}
}

func (h *httpWatcher[V]) watchAt(p *process) error {
	near, far := net.Pipe()
	defer near.Close()
	defer context.AfterFunc(p.connected, func() { near.Close() })()
	defer context.AfterFunc(h.alive, func() { near.Close() })()

	api := p.silo.API(func(*http.Request) (string, error) { return h.name, nil }, silo.APIConfig{Serve: []string{"rows", "cards"}})

	// Serve returns when the listener has no second connection, and the first goes on.
	if err := http.Serve(&oneConnection{conn: far}, api); !errors.Is(err, net.ErrClosed) {
		return err
	}
	if _, err := fmt.Fprintf(near, "GET %s HTTP/1.1\r\nHost: %s\r\nAccept: text/event-stream\r\n\r\n", h.path, p.name); err != nil {
		return err
	}

	response, err := http.ReadResponse(bufio.NewReader(near), nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	defer near.Close() // Closing the body first would read the stream to its end.

	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}

	lines := bufio.NewScanner(response.Body)
	began := time.Now()
	shown := map[int64]V{}
	for lines.Buffer(nil, 16<<20); lines.Scan() && !bytes.HasPrefix(lines.Bytes(), []byte("event:")); {
		data, isUpdate := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		if !isUpdate {
			continue
		}

		if err := h.update(shown, data); err != nil {
			h.fail("shared-watches", "the %s watcher of %s at %s has got %s: %v", h.name, h.path, p.name, data, err)
		}

		h.shown.Store(new(maps.Clone(shown)))
		h.count("a watcher by HTTP gets an update")
		if !backoff.Sleep(h.alive, h.pause) || h.restart > 0 && time.Since(began) > h.restart {
			break
		}
	}

	return lines.Err()
}

// update applies an event, which must remove exactly the entries that the watcher has.
func (h *httpWatcher[V]) update(shown map[int64]V, data []byte) error {
	var u struct{ Value, Added, Removed []flow.Entry[int64, V] }
	if err := json.Unmarshal(data, &u); err != nil {
		return err
	}

	if u.Value != nil {
		clear(shown)
	}

	for _, e := range u.Removed {
		if had, ok := shown[e.Key]; !ok || had != e.Value {
			return fmt.Errorf("it does not show %v", e)
		}
		delete(shown, e.Key)
	}

	for _, e := range slices.Concat(u.Value, u.Added) {
		if had, ok := shown[e.Key]; ok {
			return fmt.Errorf("it still shows %v under the key of %v", had, e)
		}
		shown[e.Key] = e.Value
	}

	return h.check(shown)
}
