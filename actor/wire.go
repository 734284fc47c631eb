package actor

import (
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// An Envelope uses the standard protobuf encoding. The project's generator formatc generates a codec for it, because every
// message passes through it: encoding allocates nothing, and decoded fields point into the input.
//
//pb:message Envelope Envelope described cast given=knownText unknown=skipField 1=Codec 2=Kind 3=Id 4=Service 5=Sender,get=c.read
//pb:fields 6=SenderIncarnation,fixed 7=TargetIncarnation,fixed 8=Remaining 9=Status 10=Payload 11=Text,get=c.read 12=Size 13=Limit

// decodeEnvelope sets env to what b encodes. Unlike proto.Unmarshal, it skips unknown fields, and the payload may point into
// b. If the sender's address equals known, no string is allocated for it.
func decodeEnvelope(env *Envelope, b []byte, known string) error {
	*env = Envelope{}
	if consumeEnvelope(b, env, knownText(known)) == nil {
		return nil
	}

	// Protobuf allows encodings that nodes never write, such as groups, so fall back to the protobuf library. Decode into a
	// separate value, because passing env would make it escape to the heap.
	var fallback Envelope
	err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, &fallback)
	*env = Envelope{Payload: fallback.Payload}
	fallback.copyHeader(env)

	return err
}

// knownText is a string that the decoder expects, and can return without allocating.
type knownText string

func (known knownText) read(f wire.Field) (string, error) {
	b, err := f.Bytes()
	switch {
	case string(b) == string(known):
		return string(known), err
	case !utf8.Valid(b):
		return "", f.Errorf("a text that is not UTF-8")
	}

	return string(b), err
}

func skipField(f wire.Field) error {
	if !f.Number.IsValid() {
		return f.Errorf("a field whose number is too large")
	}
	return nil
}

// copyHeader copies env, except for its payload, into dest, which must be empty.
func (env *Envelope) copyHeader(dest *Envelope) {
	dest.Codec = env.Codec
	dest.Kind = env.Kind
	dest.Id = env.Id
	dest.Service = env.Service
	dest.Sender = env.Sender
	dest.SenderIncarnation = env.SenderIncarnation
	dest.TargetIncarnation = env.TargetIncarnation
	dest.Remaining = env.Remaining
	dest.Status = env.Status
	dest.Text = env.Text
	dest.Size = env.Size
	dest.Limit = env.Limit
}
