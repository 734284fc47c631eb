package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/session"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A cluster can be rolled back, for instance when it is restored from a backup. A device that has seen the lost changes must not
// continue as if nothing had happened. So messages to a device carry history markers (device.Mark), which identify states of the
// ledger and of the silos' variables. The device sends the markers that it has seen (device.Past) in each hello, the first message
// of a session. The silo compares them with its own history, and the result (a device.Verdict) tells the device whether the cluster
// still has all those states. A result above device.Same means that it does not: the cluster was rolled back, was restored, or is a
// different cluster.
//
// Writes outside of transactions do not go through the ledger, so each silo has markers of its own. "Store" here means the
// variables in one silo's data directory. In the marker of a store, the field Era is an incarnation of the silo, and the position
// counts its syncs to disk. In the ledger's marker, Era is a restore epoch: a new one begins whenever the cluster may have been
// rolled back. config.Mark(0) is the ledger's current marker.

// checkMarkersTimeout is how long the check of a device's markers may take. It requires a majority if the silo's replica of the
// ledger is behind the device.
const checkMarkersTimeout = 5 * time.Second

var errLostChanges = errors.New("a peer of this device has seen changes that the cluster has lost")

// welcome returns session.Welcome.Past, for the silo's answer to the hello: the result of checking the markers in a device's hello,
// and the ledger's current marker. Devices of earlier releases send no markers, and get nothing.
func (h *Holds) welcome(ctx context.Context, g *Guest, hello string) (string, error) {
	if hello == "" || h.config.Judge == nil {
		return "", nil
	}

	markers, err := device.DecodePast([]byte(hello))
	if err != nil {
		return "", err
	}

	result, err := h.checkMarkers(ctx, &markers)
	marker := h.config.Mark(0)
	g.keepsMarkers = true
	g.restoreEpoch = marker.Era

	return string((&device.Past{Marks: []device.Mark{marker}, Verdict: result, Can: device.Can}).Append(nil)), err
}

// serveMarkers is the handler of ServicePast. It returns the cluster's current markers, which the client sends in its next hello.
func (h *Holds) serveMarkers(context.Context, []byte) ([]byte, error) {
	if h.config.Mark == nil {
		return nil, nil
	}
	return (&device.Past{Marks: []device.Mark{h.config.Mark(0), MarkOf(h.config.Variables.Progress())}, Verdict: device.Same}).Append(nil), nil
}

// MarkOf returns the marker of a state of a store.
func MarkOf(p variablehost.Progress) device.Mark {
	return device.Mark{Era: p.Run, Position: p.Position, Store: p.Store}
}

// checkMarkers compares a device's markers with the cluster's history. The result is 0 for a device that has never connected to a
// cluster.
func (h *Holds) checkMarkers(ctx context.Context, markers *device.Past) (device.Verdict, error) {
	if markers.Cluster == "" || len(markers.Marks) == 0 || h.config.Judge == nil {
		return 0, nil
	}

	ctx, cancel := context.WithTimeout(ctx, checkMarkersTimeout)
	defer cancel()

	result, err := h.config.Judge(ctx, markers) // Judge compares the markers with the history.
	if err != nil {
		return 0, fmt.Errorf("the silo cannot tell yet whether it has all that this device has seen: %w", err)
	}

	return result, nil
}

// checkPeerMarkers checks markers that a device has received from a peer during its session. An error ends the session, and the next
// welcome carries the result.
func (d *deviceSession) checkPeerMarkers(markers *device.Past) error {
	if markers == nil {
		return nil
	}

	result, err := d.holds.checkMarkers(d.node.Session.Context(), markers)
	if result > device.Same {
		return errLostChanges
	}

	return err
}

// addMarkers adds markers to a message that was just created, if it needs any: the marker of the ledger, and the markers of the
// stores that its deltas came from.
func (d *deviceSession) addMarkers(class session.Class, m *device.Message) error {
	m.Past = nil
	if !d.node.keepsMarkers || len(m.Deltas) == 0 && m.Handed == nil && m.Cut == nil {
		return nil
	}

	var pos uint64
	if m.Handed != nil {
		pos = m.Handed.Pos
	}

	marker := d.holds.config.Mark(pos)
	// The device interprets 0 as the restore epoch that it received in its welcome.
	if marker.Era == d.node.restoreEpoch {
		marker.Era = 0
	}

	m.Past = &device.Past{Marks: []device.Mark{marker}}
	if len(m.Deltas) == 0 {
		return nil
	}

	sources, err := d.holds.interests.Progress(d.node.Session.Context(), func(yield func(wire.ID) bool) {
		for _, delta := range m.Deltas {
			if !yield(delta.Variable) {
				return
			}
		}
	})

	// A flush leaves out the markers in d.flushedMarkers, which an earlier flush has sent. A flush is a message with the queued
	// changes for the device.
	for _, p := range sources {
		if class != session.Changes || !slices.Contains(d.flushedMarkers, MarkOf(p)) { // flushes arrive in order
			m.Past.Marks = append(m.Past.Marks, MarkOf(p))
		}
	}

	if class == session.Changes && len(m.Past.Marks) > 1 {
		d.flushedMarkers = m.Past.Marks[1:]
	}

	return err
}
