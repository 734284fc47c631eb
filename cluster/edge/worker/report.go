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
// errors. service.read calls it for the names that begin with "offline:", and each failed request goes through errorJSON. The
// JSON is built with front.Object, without reflection. A problem is an error as JSON, and its field "fate" states whether the
// request has had an effect. A field "waits" gives the reason why changes or variables are delayed.

func arrayJSON(elements []string) []byte { return []byte("[" + strings.Join(elements, ",") + "]") }

func stringsJSON(values []string) []byte {
	quoted := make([]string, len(values))
	for i, text := range values {
		quoted[i] = string(transcode.AppendText(nil, text))
	}
	return arrayJSON(quoted)
}

// variableJSON begins an object that names a variable.
func variableJSON(variable wire.ID) front.Object {
	return front.Object{}.Text("name", variable.Kind()).Text("key", variable.Key())
}

func (s *service) status() []byte {
	status := s.node.Status()
	if s.receipts.lifetime().Err() != nil {
		status.Storage = store.ErrCleared
	}

	o := front.Object{}.Int("pending", int64(status.Pending)).Int("refused", int64(status.Refused))

	// A tab that finds a new, empty database repeats its hold and share requests.
	o = o.Raw("fresh", strconv.AppendBool(nil, !s.receipts.hasRecords))
	return o.Text("waits", status.Waits).Raw("offline", offlineJSON(status.Offline)).Raw("storage", errorJSON(status.Storage)).End()
}

func (s *service) pending() []byte {
	var elements []string
	for _, p := range s.node.Pending() {
		elements = append(elements, string(variableJSON(p.Variable).Int("count", int64(p.Own+p.Others)).Text("waits", p.Waits).End()))
	}
	return arrayJSON(elements)
}

func (s *service) refusals(ctx context.Context) []byte {
	var elements []string
	for _, r := range s.node.Refused() {
		o := variableJSON(r.Variable).Text("id", s.engine.NameOf(r)).Raw("problem", errorJSON(r)).Raw("removes", strconv.AppendBool(nil, r.Removes))
		if r.Group != 0 {
			o = o.Text("group", strconv.FormatUint(r.Group, 16))
		}

		// A refusal is also a place, at which reads return what the refused change wrote. Data.Wrote makes such a read.
		refused := s.data
		refused.Engine = wire.Of(r)
		// This build may not declare the variable.
		if value, err := refused.Wrote(ctx, &front.Request{Name: r.Variable.Kind(), Key: r.Variable.Key()}); err == nil {
			o = o.Raw("value", value)
		}

		elements = append(elements, string(o.End()))
	}

	return arrayJSON(elements)
}

// errorCodes maps the errors that occur only on a device to their names. The first match is used.
var errorCodes = []struct {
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

// problemJSON returns the JSON of an error after which the request is known to have had no effect.
func problemJSON(code, detail string) []byte {
	return front.Object{}.Text("name", code).Text("detail", detail).Text("fate", front.NotRun).End()
}

// errorJSON returns an error as JSON, and nil for nil.
func errorJSON(err error) []byte {
	if err == nil {
		return nil
	}
	if errors.Is(err, store.ErrCleared) { // The database's contents are gone, so the outcome is known.
		return problemJSON("Cleared", "the browser has deleted the database. The node makes a new one when the silos have the changes that wait")
	}

	// problemJSON states that the request had no effect, so an unknown outcome must go to front.Explain.
	if code := codeOf(err); code != "" && !errors.Is(err, wire.ErrUnknown) {
		return problemJSON(code, err.Error())
	}

	return front.Explain(err).Append(nil)
}

func codeOf(err error) string {
	for _, c := range errorCodes {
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

// offlineJSON is like errorJSON, for the reason why a node is offline.
func offlineJSON(err error) []byte {
	m, mismatch := errors.AsType[*edge.Mismatch](err)
	switch {
	case mismatch && m.What == "principal":
		return problemJSON("OtherUser", fmt.Sprintf("the option user is %q, and the silo knows this login as %q. If that is the same person, "+
			"put the Prefix of EdgeConfig before user. Otherwise sign in as the first, or create a client for the second", m.Stored, m.Found))
	case mismatch && m.Earlier:
		return problemJSON("WentBack", "the silos have been rolled back, and may lack changes that this browser has seen. Call handBack or startOver")
	case mismatch:
		return problemJSON("OtherCluster", "the database belongs to another cluster, or the silo was started without its data. Call startOver")
	case errors.Is(err, wire.ErrDenied):
		return problemJSON("Unauthenticated", err.Error())
	}

	return errorJSON(err)
}
