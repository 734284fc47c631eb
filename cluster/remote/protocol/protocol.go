package protocol

import (
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// In these messages, Session is set if there is a session token, whose entries are Stamps. Tail is set for a watcher of a
// variable. Its cursor is Trail and Number, and Novelties are the deltas after that cursor. Once is the id of a write that must
// take effect only once, and Silo is the replica that may already have made it. An observer is a callback of a client that grains
// can call, and a wire.Told is one such call.

// Op is the operation that a request asks of its service. The numbers are part of the wire format.
type Op uint8

// The operations of services that have several.
const (
	Mutate Op = 1 // ServiceVariables
	Read   Op = 2
	Keys   Op = 3

	Register Op = 4 // ServiceLedger: get the client number with which the client's ids begin
	Outcome  Op = 5
	End      Op = 6 // the client needs none of its ids any more

	Observe Op = 7 // ServiceObservers
	Forget  Op = 8
	Resume  Op = 9 // the observers of an earlier session continue in this one

	// Validate is a Read that is part of its transaction's conflict check. Silos before format 5 refuse it.
	Validate Op = 10
	// ValidatedCall is a call under txn.Validate. Other calls have no operation.
	ValidatedCall Op = 11
)

// Reads reports whether the operation is a read. For ServiceAtomic, that means a read-only transaction.
func (o Op) Reads() bool { return o == Read || o == Validate || o == Keys }

// Slack is the number of bytes by which the arguments of a call, or an operation, may exceed the silo's MaxMessage.
const Slack = 32 << 10

// Request is any request. Each service uses some of the fields.
//
//pb:options append=*Append order=1-3,5-99
//pb:fields 15=Method.Of,if=v.Method.Of!=nil&&v.Method.Of.Fingerprint!=0,enc=wire.AppendInterface,read=.readInterface,type=bytes
type Request struct {
	Op Op `pb:"1"`
	// To is a grain, a variable, or a family with an empty key.
	To wire.ID `pb:"2=Kind,get=nameOf 3=Key"`
	// Body is the arguments of a call, an operation, a partial read (wire.Question), or an encoded wire.Told.
	Body []byte `pb:"4"`
	// Block is the transaction attempt that the request belongs to, by the number that the silo gave it in this session, or 0.
	Block uint64 `pb:"5"`

	// ID identifies a call or a transaction. The client knows the outcomes of all its ids up to Answered. Retry is set if the
	// call was made before.
	ID       wire.BlockID `pb:"6=Client 7=Seq"`
	Answered uint64       `pb:"8"`
	Retry    bool         `pb:"9"`

	// Method is the method that is called. Of its traits, only ReadOnly, Idempotent and OneWay are sent.
	Method wire.MethodInfo `pb:"10=Number 11=Name,get=nameOf 12=ReadOnly 13=Idempotent 14=OneWay"`
	Values *wire.Values    `pb:"16,once,put=.Append,get=wire.DecodeValues,type=wire.Values"`

	// The following fields carry a wire.Consistency.
	Level   wire.Level   `pb:"17"`
	Session bool         `pb:"18"`
	Tail    bool         `pb:"19"`
	Stamps  []wire.Stamp `pb:"20,put=wire.AppendStamps,add=addStamp,type=bytes"`
	Trail   uint64       `pb:"21"`
	Number  uint64       `pb:"22"`
	Once    string       `pb:"23,get=nameOf"`
	Silo    string       `pb:"24,get=nameOf"`
	// Only is the replica at which the first attempt of a write with an id may be made. Without it, the silo makes no attempt,
	// and lists the replicas. So the client knows where to repeat the write, even if it gets no answer.
	Only string `pb:"25,get=nameOf"`

	// Observer is the client's number of an observer, and Key the secret by which a later session takes it over.
	Observer uint64 `pb:"26"`
	Key      string `pb:"27,get=nameOf"`
}

// DecodeRequest decodes a request. The error is a wire.ErrDecode and a wire.ErrNotExecuted.
func DecodeRequest(b []byte) (*Request, error) {
	r := new(Request)
	if err := consumeRequest(b, r); err != nil {
		return nil, fmt.Errorf("a request: %w: %w", &wire.DecodeFailure{Err: err}, wire.ErrNotExecuted)
	}
	return r, nil
}

// maxName bounds each name in a request except the key, in bytes. The silo has its own limit for keys.
const maxName = 1 << 10

func nameOf(f wire.Field) (string, error) {
	b, err := f.Bytes()
	if len(b) > maxName {
		return "", f.Errorf("a name of %d bytes, of %d at most", len(b), maxName)
	}
	return string(b), err
}

// Status identifies what a reply holds. The numbers are part of the wire format.
type Status uint8

// The statuses besides 0, which is plain success or an Error.
const (
	MethodError Status = 1 // Body is the error of a method, encoded by the wire.ErrorTable of its grain interface
	State       Status = 2 // Body is the state of a variable
	Answer      Status = 3 // Body is the answer to the partial read
	Choose      Status = 4 // Texts are the replicas for Request.Only
	Failed      Status = 5 // the function of a transaction has returned an error, which stays with the client
	Gone        Status = 6 // the silo does not have the observers of that key
)

func (r *Request) readInterface(f wire.Field) (err error) {
	if r.Method.Of == nil {
		r.Method.Of = new(wire.Interface)
	}
	*r.Method.Of, err = wire.DecodeInterface(f)
	return err
}

func addStamp(all []wire.Stamp, f wire.Field) ([]wire.Stamp, error) { return wire.DecodeStamp(f, all) }

// Reply answers any request.
//
//pb:options append=*Append order=1-2,4-99
type Reply struct {
	Status Status `pb:"1"`
	// Error is the failure that the silo reports. In a reply from a client, it is the reason why an attempt must not commit.
	Error error  `pb:"2,once,put=appendError,dec=decodeError,type=wire.Error"`
	Body  []byte `pb:"3"`
	// Number is a client number, a wire.Outcome, or together with Trail the cursor of a watcher (wire.Tail). With a client
	// number, the sequence numbers begin after Trail.
	Number    uint64   `pb:"4"`
	Trail     uint64   `pb:"5"`
	Novelties [][]byte `pb:"6,counted"`
	// Stamps are the entries to add to the session token of a variable.
	Stamps []wire.Stamp `pb:"7,put=wire.AppendStamps,add=addStamp,type=bytes"`
	// Texts are keys, or replicas.
	Texts []string `pb:"8,counted"`
	// Silo is the replica that may have made a write with an id.
	Silo     string           `pb:"9"`
	Observer wire.ObserverRef `pb:"10=Node 11=Run 12=Number"`
}

// DecodeReply decodes a reply. The error is a wire.ErrDecode and a wire.ErrUnknown.
func DecodeReply(b []byte) (*Reply, error) {
	r := new(Reply)
	if err := consumeReply(b, r); err != nil {
		return nil, fmt.Errorf("a reply: %w: %w", &wire.DecodeFailure{Err: err}, wire.ErrUnknown)
	}
	return r, nil
}
