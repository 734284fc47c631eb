package actor

import (
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The encoding of an Envelope is protobuf's own. It has a codec from formatc because it is on the way of every message: nothing is
// allocated to encode, and what is decoded points into what was read.
//
//pb:message Envelope Envelope described cast given=knownText unknown=skipField 1=Codec 2=Kind 3=Id 4=Service 5=Sender,get=c.read
//pb:fields 6=SenderIncarnation,fixed 7=TargetIncarnation,fixed 8=Remaining 9=Status 10=Payload 11=Text,get=c.read 12=Size 13=Limit

// decodeEnvelope sets env to what b encodes. Unlike proto.Unmarshal, it skips unknown fields, and the payload may point into
// b. If the sender's address equals known, no string is allocated for it.
func decodeEnvelope(env *Envelope, b []byte, known string) error {
	*env = Envelope{}
	if takeEnvelope(b, env, knownText(known)) == nil {
		return nil
	}

	// Protobuf allows more than nodes write, such as groups. Its library judges that. It would move env to the heap.
	var unusual Envelope
	err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, &unusual)
	*env = Envelope{Payload: unusual.Payload}
	unusual.bare(env)

	return err
}

// knownText is a text that the decoder expects.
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

// bare sets to, which is empty, to env without its payload.
func (env *Envelope) bare(to *Envelope) {
	to.Codec = env.Codec
	to.Kind = env.Kind
	to.Id = env.Id
	to.Service = env.Service
	to.Sender = env.Sender
	to.SenderIncarnation = env.SenderIncarnation
	to.TargetIncarnation = env.TargetIncarnation
	to.Remaining = env.Remaining
	to.Status = env.Status
	to.Text = env.Text
	to.Size = env.Size
	to.Limit = env.Limit
}
