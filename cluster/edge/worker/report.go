package worker

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/mirror"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file writes the JSON in which the TypeScript client gets the node's status, its pending changes, its refusals and its
// errors. service.read calls it for the names that begin with "offline:", and each failed request ends in explain. The JSON
// is put together with front.Object, without reflection.

func array(elements []string) []byte { return []byte("[" + strings.Join(elements, ",") + "]") }

func texts(all []string) []byte {
	quoted := make([]string, len(all))
	for i, text := range all {
		quoted[i] = string(transcode.AppendText(nil, text))
	}
	return array(quoted)
}

// variableJSON begins an object that names a variable.
func variableJSON(variable wire.ID) front.Object {
	return front.Object{}.Text("name", variable.Kind()).Text("key", variable.Key())
}

func (s *service) status() []byte {
	status := s.node.Status()
	if s.receipts.life().Err() != nil {
		status.Storage = store.ErrCleared
	}

	o := front.Object{}.Int("pending", int64(status.Pending)).Int("refused", int64(status.Refused))

	// A tab that finds the database new asks again for what it has held and shared.
	o = o.Raw("fresh", strconv.AppendBool(nil, !s.receipts.used))
	return o.Text("waits", status.Waits).Raw("offline", whyOffline(status.Offline)).Raw("storage", explain(status.Storage)).End()
}

func (s *service) pending() []byte {
	var all []string
	for _, p := range s.node.Pending() {
		all = append(all, string(variableJSON(p.Variable).Int("count", int64(p.Own+p.Others)).Text("waits", p.Waits).End()))
	}
	return array(all)
}

func (s *service) refusals(ctx context.Context) []byte {
	var all []string
	for _, r := range s.node.Refused() {
		o := variableJSON(r.Variable).Text("id", s.engine.NameOf(r)).Raw("problem", explain(r)).Raw("removes", strconv.AppendBool(nil, r.Removes))
		if r.Group != 0 {
			o = o.Text("group", strconv.FormatUint(r.Group, 16))
		}

		// A refusal is also an engine, whose reads return what the refused change wrote.
		refused := s.data
		refused.Engine = wire.Of(r)
		if value, err := refused.Wrote(ctx, &front.Request{Name: r.Variable.Kind(), Key: r.Variable.Key()}); err == nil { // This build may lack it.
			o = o.Raw("value", value)
		}

		all = append(all, string(o.End()))
	}

	return array(all)
}

// codes name the errors that only a device has. The first that fits counts.
var codes = []struct {
	err  error
	code string
}{
	{edge.ErrNotHeld, "NotHeld"},
	{mirror.ErrDropped, "NotHeld"},
	{edge.ErrOffline, "Offline"},
	{edge.ErrFull, "Full"},
	{edge.ErrDropped, "Dropped"},
	{edge.ErrLost, "Lost"},
	{edge.ErrOtherCluster, "OtherCluster"},
	{edge.ErrInUse, "InUse"},
	{store.ErrUnavailable, "NoStorage"},
}

// problem returns the JSON of an error after which the request is known to have had no effect.
func problem(code, detail string) []byte {
	return front.Object{}.Text("name", code).Text("detail", detail).Text("fate", front.NotRun).End()
}

// explain returns an error as JSON, and nil for nil.
func explain(err error) []byte {
	if err == nil {
		return nil
	}
	if errors.Is(err, store.ErrCleared) { // Whatever the database has kept is gone with it, so the fate is known.
		return problem("Cleared", "the browser has deleted the database. The node makes a new one when the silos have the changes that wait")
	}

	// problem claims that the request had no effect, so an unknown outcome must go to front.Explain.
	if code := codeOf(err); code != "" && !errors.Is(err, wire.ErrUnknown) {
		return problem(code, err.Error())
	}

	return front.Explain(err).Append(nil)
}

func codeOf(err error) string {
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return c.code
		}
	}

	switch {
	case errors.As(err, new(*edge.Damaged)):
		return "Damaged"
	case errors.As(err, new(*edge.NewerStore)):
		return "NewerStore"
	case errors.Is(err, edge.ErrRefused) && !errors.Is(err, wire.ErrDenied):
		return "Refused"
	}

	return ""
}

// whyOffline is explain for the reason that a node has no silo.
func whyOffline(err error) []byte {
	m, mismatch := errors.AsType[*edge.Mismatch](err)
	switch {
	case mismatch && m.What == "principal":
		return problem("OtherUser", fmt.Sprintf("the option user is %q, and the silo knows this login as %q. If that is the same person, "+
			"put the Prefix of EdgeConfig before user. Otherwise sign in as the first, or create a client for the second", m.Stored, m.Found))
	case mismatch && m.Earlier:
		return problem("WentBack", "the silos have gone back in time, and may lack changes that this browser has seen. Call handBack or startOver")
	case mismatch:
		return problem("OtherCluster", "the database belongs to another cluster, or the silo was started without its data. Call startOver")
	case errors.Is(err, wire.ErrDenied):
		return problem("Unauthenticated", err.Error())
	}

	return explain(err)
}
