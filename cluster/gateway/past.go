package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/session"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A cluster can go back in time, for instance when it is restored from a backup. A device that has seen the lost changes
// must not go on as if nothing had happened. So messages to a device have marks (device.Mark), which name states of the
// ledger and of the silos' variables. The device shows its marks, its past, in each hello. The silo's verdict says whether
// the cluster still has all of that. A verdict above device.Same says that it does not: it went back, was restored, or is
// another cluster.
//
// Writes outside of blocks do not pass the ledger, so each silo has marks of its own. "Store" here means the variables in one
// silo's data directory. In its mark, the era is an incarnation of the silo, and the position counts its syncs to disk.
// config.Mark(0) is the ledger's present mark.

// judgeTime is how long a verdict may take. It requires a majority if the silo's replica of the ledger is behind the device.
const judgeTime = 5 * time.Second

var errWentBack = errors.New("a peer of this device has seen changes that the cluster has lost")

// welcome returns session.Welcome.Past: the verdict on the marks in a device's hello, and the ledger's present mark. Devices
// of earlier releases send no marks, and get nothing.
func (h *Holds) welcome(ctx context.Context, g *Guest, hello string) (string, error) {
	if hello == "" || h.config.Judge == nil {
		return "", nil
	}

	past, err := device.DecodePast([]byte(hello))
	if err != nil {
		return "", err
	}

	verdict, err := h.judge(ctx, &past)
	mark := h.config.Mark(0)
	g.marked = true
	g.era = mark.Era

	return string((&device.Past{Marks: []device.Mark{mark}, Verdict: verdict, Can: device.Can}).Append(nil)), err
}

// servePast is the handler of ServicePast. It returns the cluster's present marks, which the client shows in its next hello.
func (h *Holds) servePast(context.Context, []byte) ([]byte, error) {
	if h.config.Mark == nil {
		return nil, nil
	}
	return (&device.Past{Marks: []device.Mark{h.config.Mark(0), MarkOf(h.config.Variables.Progress())}, Verdict: device.Same}).Append(nil), nil
}

// MarkOf returns the mark of a state of a store.
func MarkOf(p variables.Progress) device.Mark {
	return device.Mark{Era: p.Run, Position: p.Position, Store: p.Store}
}

// judge returns the verdict on some marks. It is 0 for a device that has met no cluster.
func (h *Holds) judge(ctx context.Context, past *device.Past) (device.Verdict, error) {
	if past.Cluster == "" || len(past.Marks) == 0 || h.config.Judge == nil {
		return 0, nil
	}

	ctx, cancel := context.WithTimeout(ctx, judgeTime)
	defer cancel()

	verdict, err := h.config.Judge(ctx, past)
	if err != nil {
		return 0, fmt.Errorf("the silo cannot tell yet whether it has all that this device has seen: %w", err)
	}

	return verdict, nil
}

// judgeAgain checks marks that a device has got from a peer during its session. An error ends the session, and the next
// hello gets the verdict.
func (d *holder) judgeAgain(past *device.Past) error {
	if past == nil {
		return nil
	}

	verdict, err := d.holds.judge(d.guest.Session.Context(), past)
	if verdict > device.Same {
		return errWentBack
	}

	return err
}

// mark gives a message that was made just now its marks, if it needs any: that of the ledger, and those of the stores that its
// deltas are from.
func (d *holder) mark(class session.Class, m *device.Message) error {
	m.Past = nil
	if !d.guest.marked || len(m.Deltas) == 0 && m.Handed == nil && m.Cut == nil {
		return nil
	}

	var pos uint64
	if m.Handed != nil {
		pos = m.Handed.Pos
	}

	mark := d.holds.config.Mark(pos)
	// The device reads 0 as the era of its welcome.
	if mark.Era == d.guest.era {
		mark.Era = 0
	}

	m.Past = &device.Past{Marks: []device.Mark{mark}}
	if len(m.Deltas) == 0 {
		return nil
	}

	sources, err := d.holds.interests.Progress(d.guest.Session.Context(), func(yield func(wire.ID) bool) {
		for _, one := range m.Deltas {
			if !yield(one.Variable) {
				return
			}
		}
	})

	// A flush leaves out the marks in d.flushed, which an earlier flush has sent.
	for _, p := range sources {
		if class != session.Changes || !slices.Contains(d.flushed, MarkOf(p)) { // flushes arrive in their order
			m.Past.Marks = append(m.Past.Marks, MarkOf(p))
		}
	}

	if class == session.Changes && len(m.Past.Marks) > 1 {
		d.flushed = m.Past.Marks[1:]
	}

	return err
}
