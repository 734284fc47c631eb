package access

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ways in which an entry point can be guarded.
const (
	authorize     = "Authorize"
	authorizeRead = "AuthorizeRead"
	silosOnly     = "refused, whatever the hooks say"
	own           = "no hook: it concerns only what the session or its principal has"
	byOperation   = "see its operations"
	unheard       = "a silo does not take it from a session"
)

// requests are all that a session can say. Decide what guards a new one, and add it here.
var requests = map[string]string{
	"session.ServiceCalls":       authorize,
	"session.ServiceAtomic":      authorize,     // about each grain and variable; see blocks_test.go
	"session.ServiceFriends":     authorizeRead, // and Authorize, about the author of a change; see friends_test.go of package devices
	"session.ServiceVariables":   byOperation,
	"session.ServiceLedger":      byOperation,
	"session.ServiceObservers":   byOperation,
	"session.ServiceViews":       byOperation,
	"session.ServiceSync":        byOperation,
	"session.ServicePast":        own,
	"session.ServiceTicket":      own,
	"session.ServiceSignal":      own,
	"session.ServiceToken":       unheard,
	"session.ServiceRun":         unheard,
	"session.ServiceLeaving":     unheard,
	"session.ServiceViewChanges": unheard,

	"protocol.Mutate":        authorize,
	"protocol.ValidatedCall": authorize,
	"protocol.Read":          authorizeRead,
	"protocol.Validate":      authorizeRead,
	"protocol.Keys":          authorizeRead,
	"protocol.Register":      own,
	"protocol.Outcome":       own, // or a transaction that a silo has begun
	"protocol.End":           own,
	"protocol.Observe":       own,
	"protocol.Forget":        own,
	"protocol.Resume":        own,

	"exchange.Open":    authorizeRead,
	"exchange.Page":    authorizeRead,
	"exchange.Compare": own, // these follow an Open
	"exchange.Piece":   own,
	"exchange.Since":   own,
	"exchange.Listen":  own,
	"exchange.Leave":   own,

	"device.HandIn":       authorize,
	"device.Fetch":        authorizeRead,
	"device.Follows":      authorizeRead,
	"device.Past":         own,
	"device.Release":      own,
	"device.AskTime":      own,
	"device.AskTombstone": own,
	"device.Handed":       unheard,
	"device.Tombstone":    unheard,
	"device.Failed":       unheard,
	"device.Deltas":       unheard,
	"device.Fetched":      unheard,
	"device.Stale":        unheard,
	"device.Revoked":      unheard,
	"device.Confirmed":    unheard,
	"device.Now":          unheard,
	"device.Counts":       unheard,
	"device.Greeted":      unheard,
	"device.Share":        unheard,
	"device.Opening":      unheard,
	"device.Prunes":       unheard,
	"device.Can":          unheard,
	"device.Group":        unheard,
	"device.Listed":       unheard,
	"device.Cut":          unheard,
	"device.InBatch":      unheard,
	"device.Graft":        unheard,
}

// reserved is the first number of the methods that all kinds have.
const reserved = wire.DeliverNumber - 1

// methods are all that the framework adds to those of an application, by kind and number. Each has the Method that Authorize
// is asked about. The first reserved one lists reminders here; see TestRemindersOfSagasAndStreamsAreClosed for the rest.
var methods = map[string]map[uint32]string{
	"saga:buy": {
		1: silosOnly, 2: "Start", 3: "Status", 4: "Data", 5: "Wait", 6: "List", 7: "Signal", 8: "Cancel", 9: "Resume", 10: "Abandon", 11: "Delete",
		12: "Repair", 13: silosOnly, 14: silosOnly, 15: silosOnly, 16: silosOnly, 17: silosOnly, 18: silosOnly, 19: silosOnly, 20: silosOnly,
		21: silosOnly, reserved: silosOnly, reserved + 16: silosOnly,
	},
	"sales": {1: "Publish", 2: silosOnly, 3: "Events", reserved: silosOnly, reserved + 16: silosOnly},
	"queue": {1: "Show", 2: "Hide", 3: "Watch", reserved: silosOnly, reserved + 16: silosOnly},
	"doors.Till": {
		1: "Total", 2: "Receipt", reserved: "Reminders", reserved + 1: silosOnly, reserved + 16: silosOnly,
		reserved + 32: "Reminders", reserved + 33: silosOnly,
	},
}

// constants returns those of a type in a package, with the package's name.
func constants(t *testing.T, dir, typ string) (names []string) {
	for _, path := range must(filepath.Glob(filepath.Join("../../..", dir, "*.go"))) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}

		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		require.NoError(t, err)

		for _, d := range file.Decls {
			decl, ok := d.(*ast.GenDecl)
			if !ok || decl.Tok != token.CONST {
				continue
			}

			is := false
			for _, spec := range decl.Specs {
				v := spec.(*ast.ValueSpec)
				if len(v.Values) > 0 { // or else it repeats the one before
					is = fmt.Sprint(v.Type) == typ
				}

				for _, name := range v.Names {
					if is {
						names = append(names, file.Name.Name+"."+name.Name)
					}
				}
			}
		}
	}

	return names
}

func TestEachRequestIsListed(t *testing.T) {
	found := slices.Concat(constants(t, "cluster/session", "Service"),
		constants(t, "cluster/remote/protocol", "Op"), constants(t, "cluster/mirror/exchange", "Type"))
	for field := range reflect.TypeFor[device.Message]().Fields() {
		if field.IsExported() {
			found = append(found, "device."+field.Name)
		}
	}

	assert.ElementsMatch(t, slices.Collect(maps.Keys(requests)), found)
}

// The kinds of sagas, streams and rooms are the only ones that the framework hosts. Add a new one to methods. The kind that
// graintest.Fake makes has no methods, and no silo gets it.
func TestEachKindIsListed(t *testing.T) {
	var found []string
	makes := regexp.MustCompile(`wire\.NewKind\(`)
	for _, dir := range []string{"cluster", "grains", "txn"} {
		require.NoError(t, fs.WalkDir(os.DirFS("../../.."), dir, func(path string, _ fs.DirEntry, err error) error {
			if path == "cluster/web" {
				return fs.SkipDir // npm may be at work there
			}
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, "_gen.go") {
				return err
			}

			for range makes.FindAll(must(os.ReadFile(filepath.Join("../../..", path))), -1) {
				found = append(found, path)
			}

			return nil
		}))
	}

	assert.ElementsMatch(t, []string{"grains/graintest/fake.go", "grains/presence/kind.go", "grains/stream/kind.go", "txn/saga_grain.go"}, found)
}

// refusing starts a cluster whose hooks refuse everything. The function returns what they were asked since its last call: the
// method of a call, or else the name of the hook.
func refusing(t *testing.T) (*graintest.Cluster, func() []string) {
	var mu sync.Mutex
	var asked []string
	note := func(what string) error {
		mu.Lock()
		defer mu.Unlock()
		asked = append(asked, what)
		return errNo
	}

	c := graintest.StartWith(t, graintest.Config{
		Grains: Grains(), Friends: &silo.Friends{},
		Authorize: func(_ context.Context, c grains.Call) error {
			if c.Method == "" {
				return note(authorize)
			}
			return note(c.Method)
		},
		AuthorizeRead: func(context.Context, grains.Reading) error { return note(authorizeRead) },
	})

	return c, func() (all []string) {
		mu.Lock()
		defer mu.Unlock()
		all = slices.Compact(asked)
		asked = nil
		return all
	}
}

func TestEachMethodIsListedAndGuarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, asked := refusing(t)
		callers := map[string]grains.Caller{"a session": must(c.Device("bob").Online(t.Context())), "a client with a port": c}
		for name, listed := range methods {
			k, ok := wire.Of(c.Silo(0)).Hosted(name)
			require.True(t, ok, name)

			for who, caller := range callers {
				found := map[uint32]string{}
				for n := range uint32(1024) {
					for _, number := range []uint32{n, reserved + n} {
						if k.Grain().Method(number) == nil {
							continue
						}
						require.ErrorIs(t, callNumber(t.Context(), caller, name, "bob", number, nil), grains.ErrDenied, "%s, method %d", name, number)
						found[number] = append(asked(), silosOnly)[0]
					}
				}

				assert.Equal(t, listed, found, "%s, for %s", name, who)
			}
		}
	})
}

func TestEachRequestIsGuarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, asked := refusing(t)
		ctx := t.Context()
		s := bare(t, c.Silo(0).EdgePipe("bob"), "")
		d := c.Device("bob")

		request := func(service session.Service, r protocol.Request) func() error {
			return func() error {
				return must(protocol.DecodeReply(must(s.Request(ctx, service, session.Calls, r.Append(nil))))).Error
			}
		}

		view := func(typ exchange.Type) func() error {
			return func() error {
				_, err := s.Request(ctx, session.ServiceViews, session.Calls, (&exchange.Message{Type: typ, View: "items", Subscription: 1}).Encode())
				return err
			}
		}

		items := wire.NewID("items", "bob")
		till := wire.NewID("doors.Till", "bob")
		total := wire.MethodInfo{Number: 1}
		probes := map[string]func() error{
			"session.ServiceCalls":   request(session.ServiceCalls, protocol.Request{To: till, Method: total}),
			"protocol.ValidatedCall": request(session.ServiceCalls, protocol.Request{Op: protocol.ValidatedCall, To: till, Method: total}),
			"protocol.Mutate":        request(session.ServiceVariables, protocol.Request{Op: protocol.Mutate, To: items}),
			"protocol.Read":          request(session.ServiceVariables, protocol.Request{Op: protocol.Read, To: items}),
			"protocol.Validate":      request(session.ServiceVariables, protocol.Request{Op: protocol.Validate, To: items}),
			"protocol.Keys":          request(session.ServiceVariables, protocol.Request{Op: protocol.Keys, To: items}),
			"exchange.Open":          view(exchange.Open),
			"exchange.Page":          view(exchange.Page),
			"session.ServiceAtomic":  func() error { return guessInTxn(ctx, must(d.Online(ctx)), "bob") },
			"device.Fetch":           func() error { return d.Hold(ctx, Items.At(d, "held")) },
			"session.ServiceFriends": func() error {
				f := c.DeviceWith("bob", edge.Config{Friends: friends.Enable(friends.Config{})})
				defer f.Close()
				require.NoError(t, f.Create(ctx, Items.At(f, "shared"))) // so only the grant is missing
				return f.Share(ctx, Items.At(f, "shared"))
			},
			"device.Follows": func() error {
				all := edge.Prefix(d.Node, Items, "range/")
				defer d.Release(all)
				return d.Hold(ctx, all)
			},
			"device.HandIn": func() error {
				require.NoError(t, Items.At(d, "written").Add(ctx, "milk"))
				_ = d.Flush(ctx)
				require.Len(t, d.Refused(), 1)
				return d.Refused()[0]
			},
		}

		for name, guard := range requests {
			if guard != authorize && guard != authorizeRead {
				continue
			}

			require.Contains(t, probes, name)
			assert.ErrorIs(t, probes[name](), grains.ErrDenied, name)
			hooks := asked()
			assert.True(t, slices.Contains(hooks, guard) || guard == authorize && (slices.Contains(hooks, "Total") || slices.Contains(hooks, "Guess")),
				"%s has asked %v", name, hooks)
		}

		var served []session.Service
		for n := range 256 {
			if _, err := s.Request(ctx, session.Service(n), session.Calls, nil); !errors.Is(err, wire.ErrUnsupported) {
				served = append(served, session.Service(n))
			}
		}

		assert.Equal(t, []session.Service{
			session.ServiceCalls, session.ServiceVariables, session.ServiceLedger, session.ServiceAtomic, session.ServiceObservers,
			session.ServicePast, session.ServiceViews, session.ServiceTicket, session.ServiceFriends,
		}, served)
	})
}

// The framework has a variable of its own, and in 811117a three views for each saga. This cluster has no hooks.
func TestTheFrameworksOwnDataIsClosed(t *testing.T) {
	views := []string{"saga:buy.states", "saga:buy.listed", "saga:buy.runs"}
	text := wire.StringCodec[string]()
	source := variable.By[string](variable.Set[string]("runs"))
	kinds := append(Grains(), variable.SetKindBy(source, text))
	for _, view := range views {
		kinds = append(kinds, wire.NewNode(flow.Map(view, flow.Each(source), func(e flow.Entry[string, string]) string { return e.Value }), text, 1))
	}

	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, kinds)
		ctx := t.Context()
		s := bare(t, c.Silo(0).EdgePipe("bob"), "")
		require.NoError(t, Buy.At(c, "alice/1").Start(ctx, Order{}))

		for _, view := range views {
			for _, m := range []exchange.Message{
				{Type: exchange.Open, View: view}, {Type: exchange.Open, View: wire.GroupName(view, []byte{1})}, {Type: exchange.Page, View: view, Want: 10},
			} {
				m.Subscription = 1
				_, err := s.Request(ctx, session.ServiceViews, session.Calls, m.Encode())
				assert.ErrorIs(t, err, grains.ErrDenied, m.View)
			}

			_, err := wire.Of(c).Follow(ctx, view)
			assert.ErrorIs(t, err, grains.ErrDenied, "%s, for a client with a port", view)
		}

		forged := protocol.Request{
			Op: protocol.Mutate, To: wire.NewID(record.Name, record.Key("process", "alice")),
			Body: crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{"forged"}}, wire.StringCodec[string]()),
		}

		reply := must(protocol.DecodeReply(must(s.Request(ctx, session.ServiceVariables, session.Calls, forged.Append(nil)))))
		assert.ErrorIs(t, reply.Error, grains.ErrDenied)
	})
}
