package grpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/grpcapi"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/vault"
	"github.com/martinelli-go/martinelli/integration/internal/web/site"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const strictMemory = 24 << 20

// house is a silo with the application vault, and all its entry points.
type house struct {
	*testing.T
	silo            *silo.Silo
	operator        *cluster.Operator
	api, rpc, edges http.Handler
	server          *httptest.Server
	log             logged
}

type logged struct {
	sync.Mutex
	strings.Builder
}

func (l *logged) Write(b []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.Builder.Write(b)
}

func newHouse(t *testing.T) *house {
	h := &house{T: t}
	network := silo.NewNetwork()
	h.silo = must(silo.Start(t.Context(), silo.Config{
		Network: network, Advertise: "silo:7000", Join: "silo:7000", Memory: silo.NewMemory(), Streams: stream.NewMemory(),
		Grains: vault.Grains(), Rules: vault.Rules(), Logger: slog.New(slog.NewTextHandler(&h.log, nil)),
		QuotaOf: func(principal string) silo.Quota {
			return map[string]silo.Quota{"strict": {Memory: strictMemory}, "poster": {Written: 1000}, "hasty": {Rate: 1}}[principal]
		},
	}))
	t.Cleanup(func() { _ = h.silo.Stop(context.Background()) })
	h.operator = must(cluster.Operate(t.Context(), cluster.Config{Silos: "silo:7000", Listen: "operator:1", Network: network.Messages}, ""))
	t.Cleanup(func() { _ = h.operator.Close() })
	proto, err := os.ReadFile("../../../internal/vault/vault.proto")
	require.NoError(t, err)

	h.api, h.edges = h.silo.API(site.Who, silo.APIConfig{Serve: []string{"*"}}), h.silo.Edges(site.Who)
	h.rpc, err = grpcapi.New(h.api, grpcapi.Config{Grains: vault.Grains(), Protos: []string{string(proto)}})
	require.NoError(t, err)
	h.server = httptest.NewServer(h.api)
	t.Cleanup(h.server.Close)

	return h
}

// request is one that is ready to be sent, as often as one likes. It returns the text of its error.
type request func() string

// entryPoint is one way to reach the silo. Operations that it does not support are nil.
type entryPoint struct {
	// store calls Store with empty lines, or with one that a rule refuses. write adds as many notes.
	store, write func(h *house, user, key string, count int) (_ request, bytes int)
	// copies is how often the test's own side copies a request.
	copies int
	// fail calls Fail or Ticks.
	fail func(h *house, user, method, how string) string
	// page reads a page of Book, take takes from Seats, and audit asks for the status of a run.
	page, take, audit func(h *house, user string) string
	// open begins something that lasts, and returns what waits for its end.
	open func(h *house, user string) (await func())
}

const forbidden = -1

var allEntryPoints = map[string]entryPoint{"HTTP": byHTTP, "gRPC": byGRPC, "socket": bySocket, "session": bySession, "device": byDevice}

func linesJSON(count int) []byte {
	if count == forbidden {
		return []byte(`[{"item":"forbidden"}]`)
	}
	return []byte("[{}" + strings.Repeat(",{}", count-1) + "]")
}

func notes(count int) []string {
	all := []string{"forbidden"}
	if count != forbidden {
		all = make([]string, count)
		for i := range all {
			all[i] = fmt.Sprint(i)
		}
	}

	return all
}

func notesJSON(count int) []byte { return must(json.Marshal(map[string]any{"add": notes(count)})) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// ask returns the body of an answer. A small POST has an idempotency key.
func (h *house) ask(to http.Handler, user, verb, path string, body []byte, headers ...string) string {
	r := httptest.NewRequestWithContext(h.Context(), verb, path, bytes.NewReader(body))
	w := httptest.NewRecorder()
	r.Header = http.Header{"Authorization": {"Bearer " + user}, "Content-Type": {"application/json"}}
	if bytes.Contains(body, []byte("forbidden")) || user == "eve" {
		r.Header.Set("Idempotency-Key", fmt.Sprint(time.Now().UnixNano()))
	}

	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}

	to.ServeHTTP(w, r)
	return strings.TrimPrefix(w.Body.String(), "{}")
}

// lasting makes a request, and returns when its answer has begun.
func (h *house) lasting(to http.Handler, user, path, body string, headers ...string) (await func()) {
	server := httptest.NewServer(to)
	h.Cleanup(server.Close)
	r := must(http.NewRequestWithContext(h.Context(), "POST", server.URL+path, strings.NewReader(body)))
	r.Header.Set("Authorization", "Bearer "+user)

	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}

	answer := must(server.Client().Do(r))
	require.Equal(h, http.StatusOK, answer.StatusCode)
	return func() {
		defer answer.Body.Close()
		_, _ = io.Copy(io.Discard, answer.Body)
	}
}

var byHTTP = entryPoint{
	store: func(h *house, user, key string, count int) (request, int) {
		body := fmt.Appendf(nil, `{"lines":%s}`, linesJSON(count))
		return func() string { return h.ask(h.api, user, "POST", "/grains/vault.Vault/"+key+"/Store", body) }, len(body)
	},
	write: func(h *house, user, key string, count int) (request, int) {
		body := notesJSON(count)
		return func() string { return h.ask(h.api, user, "POST", "/variables/notes/"+key, body) }, len(body)
	},
	fail: func(h *house, user, method, how string) string {
		return h.ask(h.api, user, "POST", "/grains/vault.Vault/"+user+"/"+method, fmt.Appendf(nil, `{"how":%q}`, how))
	},
	page: func(h *house, user string) string {
		return h.ask(h.api, user, "GET", "/views/book/page?group="+user, nil)
	},
	take: func(h *house, user string) string {
		return h.ask(h.api, user, "POST", "/variables/seats", []byte(`{"take":10000}`))
	},
	audit: func(h *house, user string) string { return h.ask(h.api, user, "GET", "/sagas/audit/"+user, nil) },
	open: func(h *house, user string) func() {
		return h.lasting(h.api, user, "/grains/vault.Vault/"+user+"/Ticks", `{"how":""}`)
	},
}

func framed(message string) string { return fmt.Sprintf("\x00\x00\x00\x00%c%s", len(message), message) }

var byGRPC = entryPoint{
	store: func(h *house, user, key string, count int) (request, int) {
		body := fmt.Appendf(nil, `{"lines":%s}`, linesJSON(count))
		return func() string { return h.ask(h.rpc, user, "POST", "/vault.Vault/Store", body, "Grain-Key", key) }, len(body)
	},
	fail: func(h *house, user, method, how string) string {
		body := fmt.Sprintf(`{"how":%q}`, how)
		form := "application/json"
		if method == "Ticks" {
			body = framed(body)
			form = "application/connect+json"
		}

		return h.ask(h.rpc, user, "POST", "/vault.Vault/"+method, []byte(body), "Grain-Key", user, "Content-Type", form)
	},
	open: func(h *house, user string) func() {
		return h.lasting(h.rpc, user, "/vault.Vault/Ticks", framed("{}"), "Grain-Key", user, "Content-Type", "application/connect+json")
	},
}

// socket returns a request on a new socket, and the socket.
func (h *house) socket(user, format string, args ...any) (request, int, *websocket.Conn) {
	ws, _, err := websocket.Dial(h.Context(), h.server.URL+"/socket", nil)
	require.NoError(h, err)
	h.Cleanup(func() { _ = ws.CloseNow() })

	send := func(message []byte) string {
		err := ws.Write(h.Context(), websocket.MessageText, message)
		_, answer, unread := ws.Read(h.Context())
		return strings.Replace(string(answer), `{"id":1,"result":null}`, "", 1) + textOf(errors.Join(err, unread))
	}

	message := fmt.Appendf(nil, `{"id":1,`+format+"}", args...)
	if hello := send(fmt.Appendf(nil, `{"op":"hello","version":1,"token":%q}`, user)); !strings.Contains(hello, "welcome") {
		return func() string { return hello }, len(message), ws
	}

	return func() string { return send(message) }, len(message), ws
}

func (h *house) bySocket(user, format string, args ...any) string {
	send, _, _ := h.socket(user, format, args...)
	return send()
}

const socketCall = `"op":"call","name":"vault.Vault","key":%q,"method":%q,"body":{%q:%s}`

var bySocket = entryPoint{
	store: func(h *house, user, key string, count int) (request, int) {
		send, size, _ := h.socket(user, `"once":%q,`+socketCall, key, key, "Store", "lines", linesJSON(count))
		return send, size
	},
	write: func(h *house, user, key string, count int) (request, int) {
		send, size, _ := h.socket(user, `"op":"write","name":"notes","once":%q,"key":%q,"body":%s`, "w"+key, key, notesJSON(count))
		return send, size
	},
	fail: func(h *house, user, method, how string) string {
		return h.bySocket(user, socketCall, user, method, "how", fmt.Sprintf("%q", how))
	},
	page: func(h *house, user string) string {
		return h.bySocket(user, `"op":"watch","name":"book","group":%q`, user)
	},
	take: func(h *house, user string) string {
		return h.bySocket(user, `"op":"write","name":"seats","body":{"take":10000}`)
	},
	audit: func(h *house, user string) string {
		return h.bySocket(user, `"op":"saga","name":"audit","key":%q,"method":"status"`, user)
	},
	open: func(h *house, user string) func() {
		send, _, ws := h.socket(user, socketCall, user, "Ticks", "how", `""`)
		require.Contains(h, send(), "update")

		return func() {
			for err := error(nil); err == nil; {
				_, _, err = ws.Read(h.Context())
			}
		}
	},
}

// session returns one over which a test sends its own messages, and where those for a device arrive.
func (h *house) session(user string) (*session.Session, <-chan []byte, error) {
	conn := h.pipe()
	if _, err := session.Greet(h.Context(), conn, session.Hello{Token: user}); err != nil {
		return nil, nil, err
	}

	s := session.New(conn, session.Config{})
	heard := make(chan []byte, 16)
	s.HandleNotify(session.ServiceSync, func(b []byte) error {
		heard <- b
		return nil
	})

	s.Start()
	h.Cleanup(func() { s.Close(nil) })
	return s, heard, nil
}

func (h *house) bySession(user string, service session.Service, r *protocol.Request) (request, int) {
	s, _, refused := h.session(user)
	message := r.Append(nil)
	return func() string {
		if refused != nil {
			return refused.Error()
		}

		b, err := s.Request(h.Context(), service, session.Calls, message)
		if err != nil {
			return err.Error()
		}

		reply := must(protocol.DecodeReply(b))
		if reply.Status == protocol.MethodError {
			reply.Error = wire.DecodeError(reply.Body, nil)
		}

		return textOf(reply.Error)
	}, len(message)
}

// catching is an engine that keeps a call instead of making it.
type catching struct {
	wire.Engine
	*protocol.Request
}

func (c catching) Call(_ context.Context, to wire.ID, inv wire.Invocation) error {
	*c.Request = protocol.Request{To: to, Method: inv.Method().Info(), Body: inv.AppendArgs(nil)}
	return nil
}

func notesOp(count int) []byte {
	return crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: notes(count)}, wire.StringCodec[string]())
}

func (h *house) pipe() session.Conn { return h.edges.(interface{ Pipe() session.Conn }).Pipe() }

func (h *house) device(user string) *edge.Node {
	n := must(edge.Open(h.Context(), edge.Config{
		Grains: vault.Shared(), Sync: "wss://silo/edge", Logger: slog.New(slog.DiscardHandler),
		Token: func(context.Context) (string, error) { return user, nil },
		Dial:  func(context.Context, string) (session.Conn, error) { return h.pipe(), nil },
	}))
	h.Cleanup(func() { _ = n.Close() })

	return n
}

func (h *house) online(user string) grains.Caller { return must(h.device(user).Online(h.Context())) }

type ear chan struct{}

func (e ear) Hear(context.Context) { e <- struct{}{} }

var bySession = entryPoint{
	copies: 1,
	store: func(h *house, user, key string, count int) (request, int) {
		lines := []vault.Line{{Item: "forbidden"}}
		c := catching{Request: new(protocol.Request)}
		if count != forbidden {
			lines = make([]vault.Line, count)
		}

		require.NoError(h, vault.GetVault(wire.NewCaller(c), key).Store(h.Context(), lines))
		return h.bySession(user, session.ServiceCalls, c.Request)
	},
	write: func(h *house, user, key string, count int) (request, int) {
		return h.bySession(user, session.ServiceVariables, &protocol.Request{Op: protocol.Mutate, To: wire.NewID("notes", key), Body: notesOp(count)})
	},
	fail: func(h *house, user, method, how string) string {
		own := vault.GetVault(h.online(user), user)
		if method == "Fail" {
			return fmt.Sprintf("%+v", own.Fail(h.Context(), how))
		}

		for _, err := range own.Ticks(h.Context(), how) {
			return textOf(err)
		}

		return ""
	},
	page: func(h *house, user string) string {
		_, err := dataflow.In(h.online(user), vault.Book, user).Page(h.Context(), "", 10)
		return textOf(err)
	},
	take: func(h *house, user string) string {
		err := vault.Seats.On(h.online(user)).Take(h.Context(), 10_000)
		lack, _ := errors.AsType[*crdt.NoRights](err)
		require.NotNil(h, lack)
		return fmt.Sprint(err, lack.Have)
	},
	audit: func(h *house, user string) string {
		return must(vault.Audit.At(h.online(user), user).Status(h.Context())).Problem
	},
	open: func(h *house, user string) func() {
		heard := make(ear, 1)
		ref, stop, err := vault.ObserveEar(h.online(user), heard)
		require.NoError(h, err)
		h.Cleanup(stop)
		ring := func() error { return vault.GetVault(h.silo, user).Ring(h.Context(), ref) }
		require.NoError(h, ring())

		<-heard
		next, end := iter.Pull2(vault.GetVault(h.online(user), user).Ticks(h.Context(), ""))
		_, err, _ = next()
		require.NoError(h, err)

		return func() {
			defer end()

			require.ErrorIs(h, ring(), grains.ErrObserverGone)
			for n := 0; err == nil; n++ {
				require.Less(h, n, 30, "more elements than had arrived")
				_, err, _ = next()
			}
		}
	},
}

var byDevice = entryPoint{
	copies: 1,
	write: func(h *house, user, key string, count int) (request, int) {
		s, heard, refused := h.session(user)
		born := time.Now().UnixNano()
		change := commit.Change{
			Opening: commit.Opening{Name: crdt.FirstOpening + crdt.Actor(born%(1<<40)), Device: uint64(born), Born: born}, Variable: wire.NewID("notes", key),
			Number: 1, Last: uint64(max(count, 1)), Op: notesOp(count),
		}

		change.Seal()
		message := (&device.Message{HandIn: &commit.HandIn{Device: uint64(born), Changes: []commit.Change{change}}}).Append(nil)
		return func() string {
			if refused != nil {
				return refused.Error()
			}

			require.NoError(h, s.Notify(h.Context(), session.ServiceSync, session.Changes, message))
			var answer device.Message
			select {
			case b := <-heard:
				answer = must(device.DecodeMessage(b))
			case <-s.Context().Done():
				return context.Cause(s.Context()).Error()
			}

			if answer.Handed == nil {
				return answer.Failed
			}

			a := answer.Handed.Sequences[0]
			why, _ := a.Receipt.Refused(1)
			return cmp.Or(why.Reason, a.Reason)
		}, len(message)
	},
	page: func(h *house, user string) string {
		_, err := dataflow.In(h.device(user), vault.Book, user).Page(h.Context(), "", 10)
		return textOf(err)
	},
	open: func(h *house, user string) func() {
		s, _, err := h.session(user)
		require.NoError(h, err)
		return func() { <-s.Context().Done() }
	},
}
