package records

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
	"github.com/martinelli-go/martinelli/txn"
)

// This file encodes the JSON with which an administrator repairs a paused run of a saga. The run's grain checks and stores the
// result.

// EncodeRepair encodes the new data of a run, or the new value of a signal if signal is not empty. The JSON has the version in
// which Get returns the value that it replaces.
func (d Reader) EncodeRepair(ctx context.Context, saga, id, signal string, value []byte) ([]byte, error) {
	k, err := d.Catalog.Find(txn.SagaPrefix + saga)
	if err != nil {
		return nil, err
	}

	p := k.findPart(isData)
	if signal != "" {
		p = k.signal(signal)
	}

	if p == nil {
		return nil, fmt.Errorf("saga %s has no signal %.100q. Check the name", saga, signal)
	}

	load := Load{Kind: k.Schema.Name, Key: []byte(id), Group: k.Schema.Group, Numbers: []uint32{RunState}}
	reply, err := d.Ask(ctx, "get", wire.NewID(load.Kind, id).String(), "", Request{Load: &load})
	if err != nil {
		return nil, err
	}

	t := p.types[p.Version()]
	for _, run := range reply.Values {
		if stored, found := valueInRun(run, signal); found {
			t = p.types[max(wire.VersionOf(p.asRead(stored)), p.OldestRead())]
		}
	}

	if t == nil {
		return nil, errNoSchema
	}

	encoded, err := t.FromJSON([]byte{}, value, transcode.Options{MaxSize: MostJSON, MaxDepth: 4000})
	if err != nil {
		return nil, err
	}
	if missing := missingPaths(t, value); missing != "" {
		return nil, fmt.Errorf("the JSON lacks %s, which would become zero. Give all fields, as siloctl get shows them", missing)
	}

	return encoded, nil
}

// valueInRun returns the value of a signal from the record of a run, or its data if signal is "".
func valueInRun(run []byte, signal string) (value []byte, found bool) {
	found = signal == "" && len(run) > 0 // Empty data is stored without a field.

	// In the message SagaRecord of package txn, field 12 is the data, and field 13 is a signal.
	_ = wire.EachField(run, func(f wire.Field) error { // The run's grain reports a record that cannot be read.
		if _, b := f.Raw(); f.Number == 12 && signal == "" {
			value = b
		} else if f.Number == 13 {
			if sent, _ := readNamedValue(b); sent.name == signal {
				value = sent.bytes
				found = true
			}
		}
		return nil
	})
	return value, found
}
