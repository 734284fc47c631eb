package api

import (
	"errors"
	"reflect"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/crdt/meter"
)

// Events, and the data and signals of sagas, are stored, and other builds may read them. A type with versions is stored with more
// data than the transcoded JSON has. So such a value passes through the application's own codec first. That codec is generic in a
// type that this package cannot name, so it is called by reflection.

// codec is the application's wire.Codec of a stored type. Only this codec knows the other versions of that type.
type codec struct{ decode, append reflect.Value }

func codecOf(typed any) codec {
	fields := reflect.ValueOf(typed)
	return codec{fields.FieldByName("Decode"), fields.FieldByName("Append")}
}

// recode decodes any version of the type, and encodes it as the application would.
func (c codec) recode(b []byte) ([]byte, error) {
	out := c.decode.Call([]reflect.Value{reflect.ValueOf(b)})
	if err, failed := out[1].Interface().(error); failed {
		return nil, err
	}
	return c.append.Call([]reflect.Value{reflect.ValueOf([]byte(nil)), out[0]})[0].Bytes(), nil
}

// encodeForStorage returns a caller's value as Go code would store it, so that older builds can read it too.
func (c *caller) encodeForStorage(appCodec codec, value []byte) ([]byte, error) {
	decode := func(b []byte) { appCodec.decode.Call([]reflect.Value{reflect.ValueOf(b)}) }
	scale := meter.For(c.MaxMessage)
	if c.apiSession != nil { // An Administrator has no quota.
		reserve, release := c.apiSession.Weigh(len(value))
		defer release()
		scale.Reserve = reserve
	}

	// WeighValue checks how much memory the value decodes to, and counts it through scale.Reserve.
	if err := scale.WeighValue(value, appCodec.decode.Type().Out(0), decode); errors.Is(err, meter.ErrTooMuch) {
		return nil, front.Refuse(front.TooLarge, "the value is refused, because %v. Send fewer elements at a time", err)
	} else if err != nil {
		return nil, err
	}

	value, err := appCodec.recode(value)
	if err != nil {
		return nil, front.Wrong("body", "%v", err)
	}

	return value, nil
}
