package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// This file implements the command sagas repair. It first encodes all JSON with the cluster's schemas, as an administrator, so
// that a mistake changes nothing. Then it sends each value to the run, as a client. If that fails midway, the run stays paused.

const repairAdvice = `siloctl: saga %[1]s has a paused run. Read it with siloctl get saga:%[1]s ID, and correct it with
  siloctl sagas repair %[1]s ID --data JSON, or with --signal NAME=JSON. If the cause was elsewhere, use resume
`

// correction is the new value of a signal, or the new data if signal is "".
type correction struct {
	signal  string
	json    []byte
	encoded wire.Encoded
}

func (c correction) flag() string {
	if c.signal == "" {
		return "--data"
	}
	return "--signal " + c.signal
}

func (o *sagaOptions) repairFlags(f *flag.FlagSet) {
	add := func(c correction) error {
		if slices.ContainsFunc(o.corrections, func(other correction) bool { return other.signal == c.signal }) {
			return fmt.Errorf("give %s only once", c.flag())
		}
		o.corrections = append(o.corrections, c)
		return nil
	}

	f.Func("data", "for repair: the complete new data of the run as `JSON`, or - for standard input", func(json string) error {
		return add(correction{json: []byte(json)})
	})

	f.Func("signal", "for repair: the new value of a signal, as `NAME=JSON`; can be repeated", func(text string) error {
		name, json, found := strings.Cut(text, "=")
		if !found || name == "" {
			return errors.New("write NAME=JSON")
		}
		return add(correction{signal: name, json: []byte(json)})
	})

	f.StringVar(&o.secretFile, "secret-file", "",
		"for repair: `file` with the cluster's secret, which proves that you are an administrator (default: the value of $"+secretEnvVar+")")
}

// encodeCorrections connects as an administrator, and encodes the JSON of each correction. It closes its connection before it
// returns, because the client that sends the corrections needs the same --listen address.
func (p program) encodeCorrections(ctx context.Context, o *sagaOptions) error {
	if len(o.corrections) == 0 {
		return nil
	}

	r := &dataInvocation{program: p, dataOptions: dataOptions{adminOptions: o.adminOptions}}
	d, err := r.open(ctx)
	if r.admin != nil {
		defer r.admin.Close()
	}

	if err != nil {
		return err
	}

	for i := range o.corrections {
		c := &o.corrections[i]
		if c.signal == "" && string(c.json) == "-" {
			c.json, err = readText(p.stdin)
		}
		if err == nil {
			c.encoded, err = d.EncodeRepair(ctx, o.args[1], o.args[2], c.signal, c.json)
		}

		if err != nil {
			return fmt.Errorf("%s: %w", c.flag(), err)
		}
	}

	return nil
}

// repair stores the corrections in a paused run.
func repair(ctx context.Context, c grains.Caller, saga, id string, corrections []correction) (err error) {
	for _, fix := range corrections {
		run := txn.Ref[wire.Encoded](saga).At(withEncodedSaga(c, saga, fix.signal), id)
		if fix.signal == "" {
			err = run.Repair(ctx, fix.encoded)
		} else {
			err = txn.Signal[wire.Encoded](fix.signal).Repair(ctx, run, fix.encoded)
		}

		if err != nil {
			return fmt.Errorf("%s: %w", fix.flag(), err)
		}
	}

	return nil
}

// withEncodedSaga returns a caller that knows a saga with one signal, and passes its values on as they are. Package txn takes the
// codecs from the caller's declaration, and siloctl has none. Only the silos run steps.
func withEncodedSaga(c grains.Caller, saga, signalName string) grains.Caller {
	codec := wire.EncodedCodec(nil)
	signal := txn.Signal[wire.Encoded](cmp.Or(signalName, "unused"))
	step := txn.Await(signal, func(context.Context, grains.Caller, *wire.Encoded, wire.Encoded) error { return nil }, nil)
	return wire.NewCaller(sagaEngine{wire.Of(c), txn.SagaKinds(txn.Saga(saga, step), codec, nil, signal.Codec(codec))[0]})
}

// sagaEngine is an engine that knows only the kind of one saga.
type sagaEngine struct {
	wire.Engine
	kind wire.Kind
}

func (e sagaEngine) Hosted(name string) (wire.Kind, bool) { return e.kind, name == e.kind.Name() }
