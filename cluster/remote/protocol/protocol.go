// Package protocol holds the messages between the engine of package remote and package gateway: protobuf, encoded by
// hand. Decoded bytes alias their message. It builds for the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// No message can name a principal, a calling grain or a block of another session. The silo adds what it knows of those.
package protocol

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Op says what a request asks of its service. The numbers travel.
type Op uint8

// The operations of services that have several.
const (
	Mutate Op = 1 // ServiceVariables
	Read   Op = 2
	Keys   Op = 3

	Register Op = 4 // ServiceLedger: a number with which the client's ids begin
	Outcome  Op = 5
	End      Op = 6 // the client needs none of its ids any more

	Observe Op = 7 // ServiceObservers
	Forget  Op = 8
	Resume  Op = 9 // the observers of an earlier session go on in this one

	// Validate is a Read that is a part of its block's conflict check. Silos before format 5 refuse it.
	Validate Op = 10
	// ValidatedCall is a call under txn.Validate. Other calls have no operation.
	ValidatedCall Op = 11
)

// Reads says whether the operation is a read. Of ServiceAtomic it says that the block may change nothing.
func (o Op) Reads() bool { return o == Read || o == Validate }

// Slack is by how much the arguments of a call, or an operation, may exceed the silo's MaxMessage.
const Slack = 32 << 10

// Request is any request. Each service uses some of the fields.
type Request struct {
	Op Op
	// To is a grain, a variable, or a family with an empty key.
	To wire.ID
	// Body is the arguments of a call, an operation, a question, or an encoded wire.Told.
	Body []byte
	// Block is the attempt that the request is made in, by the number that the silo gave it in this session; 0 for none.
	Block uint64

	// ID names a call or a block. The client has the answers of all its ids up to Answered. Retry says that the call
	// was made before.
	ID       wire.BlockID
	Answered uint64
	Retry    bool

	// Method is what is called. Of its traits ReadOnly, Idempotent and OneWay travel.
	Method wire.MethodInfo
	Values *wire.Values

	// These are a wire.Consistency.
	Level         wire.Level
	Session, Tail bool
	Stamps        []wire.Stamp
	Trail, Number uint64
	Once, Silo    string
	// Only is the replica at which the first try of a write with an id may be made. Without it the silo makes no try,
	// and names the replicas. So the client knows where to repeat the write, even if it gets no answer.
	Only string

	// Observer is the client's number of an observer, and Key the secret by which a later session claims it.
	Observer uint64
	Key      string
}

// Append appends the encoding.
func (r *Request) Append(b []byte) []byte {
	b = wire.AppendUint(b, 1, r.Op)
	b = wire.AppendString(b, 2, r.To.Kind())
	b = wire.AppendString(b, 3, r.To.Key())
	b = wire.AppendUint(b, 5, r.Block)
	b = wire.AppendUint(b, 6, r.ID.Client)
	b = wire.AppendUint(b, 7, r.ID.Seq)
	b = wire.AppendUint(b, 8, r.Answered)
	b = wire.AppendBool(b, 9, r.Retry)
	b = wire.AppendUint(b, 10, r.Method.Number)
	b = wire.AppendString(b, 11, r.Method.Name)
	b = wire.AppendBool(b, 12, r.Method.ReadOnly)
	b = wire.AppendBool(b, 13, r.Method.Idempotent)
	b = wire.AppendBool(b, 14, r.Method.OneWay)
	if of := r.Method.Of; of != nil && of.Fingerprint != 0 {
		b = wire.AppendBytes(b, 15, wire.AppendInterface(nil, *of))
	}
	b = r.Values.Append(b, 16)
	b = wire.AppendUint(b, 17, r.Level)
	b = wire.AppendBool(b, 18, r.Session)
	b = wire.AppendBool(b, 19, r.Tail)
	b = wire.AppendStamps(b, 20, r.Stamps)
	b = wire.AppendUint(b, 21, r.Trail)
	b = wire.AppendUint(b, 22, r.Number)
	b = wire.AppendString(b, 23, r.Once)
	b = wire.AppendString(b, 24, r.Silo)
	b = wire.AppendString(b, 25, r.Only)
	b = wire.AppendUint(b, 26, r.Observer)
	b = wire.AppendString(b, 27, r.Key)
	return wire.AppendBytes(b, 4, r.Body)
}

// DecodeRequest decodes a request. The error is a wire.ErrDecode and a wire.ErrNotExecuted.
func DecodeRequest(b []byte) (*Request, error) {
	r := new(Request)
	var kind, key string
	err := wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			r.Op, err = wire.DecodeUint[Op](f)
		case 2:
			kind, err = nameOf(f)
		case 3:
			key, err = f.String()
		case 4:
			r.Body, err = f.Bytes()
		case 5:
			r.Block, err = f.Uint()
		case 6:
			r.ID.Client, err = f.Uint()
		case 7:
			r.ID.Seq, err = f.Uint()
		case 8:
			r.Answered, err = f.Uint()
		case 9:
			r.Retry, err = f.Bool()
		case 10:
			r.Method.Number, err = wire.DecodeUint[uint32](f)
		case 11:
			r.Method.Name, err = nameOf(f)
		case 12:
			r.Method.ReadOnly, err = f.Bool()
		case 13:
			r.Method.Idempotent, err = f.Bool()
		case 14:
			r.Method.OneWay, err = f.Bool()
		case 15:
			if r.Method.Of == nil {
				r.Method.Of = new(wire.Interface)
			}
			*r.Method.Of, err = wire.DecodeInterface(f)
		case 16:
			if r.Values != nil {
				return f.Errorf("two lists of values")
			}
			r.Values, err = wire.DecodeValues(f)
		case 17:
			r.Level, err = wire.DecodeUint[wire.Level](f)
		case 18:
			r.Session, err = f.Bool()
		case 19:
			r.Tail, err = f.Bool()
		case 20:
			r.Stamps, err = wire.DecodeStamp(f, r.Stamps)
		case 21:
			r.Trail, err = f.Uint()
		case 22:
			r.Number, err = f.Uint()
		case 23:
			r.Once, err = nameOf(f)
		case 24:
			r.Silo, err = nameOf(f)
		case 25:
			r.Only, err = nameOf(f)
		case 26:
			r.Observer, err = f.Uint()
		case 27:
			r.Key, err = nameOf(f)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("a request: %w: %w", &wire.DecodeFailure{Err: err}, wire.ErrNotExecuted)
	}
	r.To = wire.NewID(kind, key)
	return r, nil
}

// maxName bounds each name in a request but the key, in bytes. The silo has its own limit for keys.
const maxName = 1 << 10

func nameOf(f wire.Field) (string, error) {
	b, err := f.Bytes()
	if len(b) > maxName {
		return "", f.Errorf("a name of %d bytes, of %d at most", len(b), maxName)
	}
	return string(b), err
}

// count returns how often a field comes in a message, so that its list gets its room at once.
func count(b []byte, number protowire.Number) (n int) {
	_ = wire.EachField(b, func(f wire.Field) error { // The decoder meets the same error.
		if f.Number == number {
			n++
		}
		return nil
	})
	return n
}

// Status says what a reply holds. The numbers travel.
type Status uint8

// The statuses besides 0, which is plain success or an Error.
const (
	MethodError Status = 1 // Body is the error of a method, encoded by the table of its interface
	State       Status = 2 // Body is the state of a variable
	Answer      Status = 3 // Body is the answer to the question
	Choose      Status = 4 // Texts are the replicas for Request.Only
	Failed      Status = 5 // the function of a block has returned an error, which stays with the client
	Gone        Status = 6 // the silo does not have the observers of that key
)

// Reply answers any request.
type Reply struct {
	Status Status
	// Error is what the silo says went wrong. From a client it says why an attempt must not commit.
	Error error
	Body  []byte
	// Number is a client's number, a wire.Outcome, or with Trail the position of a tail. The sequences of a client's
	// number begin after Trail.
	Number, Trail uint64
	Novelties     [][]byte
	// Stamps are new to the session of a variable.
	Stamps []wire.Stamp
	// Texts are keys, or replicas.
	Texts []string
	// Silo is the replica that may have made a write with an id.
	Silo     string
	Observer wire.ObserverRef
}

// Append appends the encoding.
func (r *Reply) Append(b []byte) []byte {
	b = wire.AppendUint(b, 1, r.Status)
	if r.Error != nil {
		b = wire.AppendBytes(b, 2, wire.AppendError(nil, r.Error, refusals))
	}
	b = wire.AppendUint(b, 4, r.Number)
	b = wire.AppendUint(b, 5, r.Trail)
	for _, novelty := range r.Novelties {
		b = wire.AppendElement(b, 6, novelty, appendRaw)
	}
	b = wire.AppendStamps(b, 7, r.Stamps)
	for _, text := range r.Texts {
		b = wire.AppendElement(b, 8, text, appendRaw)
	}
	b = wire.AppendString(b, 9, r.Silo)
	b = wire.AppendString(b, 10, r.Observer.Node)
	b = wire.AppendUint(b, 11, r.Observer.Run)
	b = wire.AppendUint(b, 12, r.Observer.Number)
	return wire.AppendBytes(b, 3, r.Body)
}

func appendRaw[T string | []byte](b []byte, v T) []byte { return append(b, v...) }

// DecodeReply decodes a reply. The error is a wire.ErrDecode and a wire.ErrUnknown.
func DecodeReply(b []byte) (*Reply, error) {
	r := new(Reply)
	r.Novelties, r.Texts = slices.Grow(r.Novelties, count(b, 6)), slices.Grow(r.Texts, count(b, 8))
	err := wire.EachField(b, func(f wire.Field) (err error) {
		var m []byte
		switch f.Number {
		case 1:
			r.Status, err = wire.DecodeUint[Status](f)
		case 2:
			if r.Error != nil {
				return f.Errorf("two errors")
			}
			m, err = f.Bytes()
			r.Error = wire.DecodeError(m, refusals)
		case 3:
			r.Body, err = f.Bytes()
		case 4:
			r.Number, err = f.Uint()
		case 5:
			r.Trail, err = f.Uint()
		case 6:
			m, err = f.Bytes()
			r.Novelties = append(r.Novelties, m)
		case 7:
			r.Stamps, err = wire.DecodeStamp(f, r.Stamps)
		case 8:
			m, err = f.Bytes()
			r.Texts = append(r.Texts, string(m))
		case 9:
			r.Silo, err = f.String()
		case 10:
			r.Observer.Node, err = f.String()
		case 11:
			r.Observer.Run, err = f.Uint()
		case 12:
			r.Observer.Number, err = f.Uint()
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("a reply: %w: %w", &wire.DecodeFailure{Err: err}, wire.ErrUnknown)
	}
	return r, nil
}
