package api

import (
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// classifyArgumentError returns the error of a call, or status 400 if its arguments are at fault. A type that encodes itself may
// refuse a string that fits the schema. The grain's silo cannot distinguish that from arguments of another build, but this silo
// can, because it encoded the arguments with its own build.
func (c *caller) classifyArgumentError(err error, k wire.Kind, m *transcode.Method, args []byte) error {
	if err == nil {
		return nil
	}

	// For a durable call the refusal appears as Failed, because it comes from the grain's method that would store the call.
	problem := explain(err).Name
	if isRefusal := problem == front.Unsupported.Name || m.Durable && problem == front.Failed.Name; !isRefusal {
		return err
	}

	if invalid := wire.RefusedArguments(k, m.Number, args, meter.For(c.MaxMessage)); invalid != nil {
		return front.Wrong("body", "%v", invalid)
	}

	return err
}
