package wire

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file has the framework's errors, and the wire form of any error. AppendError writes the text, and a number for each
// error inside that the framework or the interface's ErrorTable knows. DecodeError rebuilds an error in which errors.Is and
// errors.As find those. Texts and trees of errors are bounded first (errortree.go). With location transparency, more
// travels (errormarks.go).
//
// One rule runs through it: a caller may repeat a call after ErrNotExecuted. So if a method has run and returns the
// ErrNotExecuted of a further call, that identity must not reach the method's caller (see fate). In an atomic block a
// repetition is safe all the same, once the block is undone. So the fact travels there under another name:
//
//  1. insideBlock marks the method's error with errUnserved.
//  2. The encoding drops ErrNotExecuted, and keeps that mark.
//  3. When the block's function has ended with the error, Undone makes it an ErrAborted.

// Errors that say what happened to a call, whatever was called. Each is found by errors.Is in an error
// whose text says what happened, to which grain, and what to do.
var (
	// ErrUnknown: the call was sent and its fate is unknown; it may have run. Ask txn.Outcome if it
	// begins an atomic block, or call again only if that does no harm.
	ErrUnknown = errors.New("unknown whether the call was executed")
	// ErrNotExecuted: the call did not run and will not; calling again is safe. Most refusals that calling
	// again does not help are not among them; package grains has the list.
	ErrNotExecuted = errors.New("the call was not executed")
	// ErrNoSuchKind: no silo that is reachable hosts that kind.
	ErrNoSuchKind = errors.New("no silo hosts this kind")
	// ErrNoSuchMethod: the call did not run, because the silo's version of the interface has no such method. It
	// is an ErrNotExecuted too: where it is the silos that are older, it runs when they have been upgraded.
	ErrNoSuchMethod = fmt.Errorf("the grain has no such method there: %w", ErrNotExecuted)
	// ErrCycle: the call would wait for a grain that waits for it.
	ErrCycle = errors.New("the call would wait for itself. Return first, make the calls in one atomic block, or declare the waiting method reentrant")
	// ErrTooLarge: arguments or result exceed what one message may carry.
	ErrTooLarge = errors.New("the message is too large")
	// ErrPanic: the method panicked; its stack is in the silo's log.
	ErrPanic = errors.New("the grain's method panicked")
	// ErrNoBlock: transactional state was used outside any atomic block.
	ErrNoBlock = errors.New("txn.State was used outside an atomic block. Use it inside txn.Atomic")
	// ErrOutsideBlock: a block is open in this turn, and the context that was passed is not the block's.
	ErrOutsideBlock = errors.New("the context does not belong to the open atomic block. Pass the ctx that the block's function received")
	// ErrNestedUpdate: a state was updated from inside of its own Update, which has taken nothing.
	ErrNestedUpdate = errors.New("the state was updated within its own Update, which would undo that: " +
		"make calls that may come back to the grain before Update or after it")
	// ErrReadOnly: a method with //grain:readonly has tried to change its grain's state.
	ErrReadOnly = errors.New("a readonly method changes no state: take the directive //grain:readonly off the method")
	// ErrSaveInBlock: durable state was saved inside an atomic block.
	ErrSaveInBlock = errors.New("durable state cannot be saved inside an atomic block, because it would stay if the block is undone: " +
		"save it before or after the block, or use a txn.State")
	// ErrAborted: the atomic block had no effect; trying again is safe.
	ErrAborted = errors.New("the atomic block was aborted")
	// ErrClientGone: the ledger no longer remembers the block's id, or the client number in that id. The coordinator that
	// had the number gets another.
	ErrClientGone = errors.New("the coordinator's client number has ended")
	// ErrUnbound: a state field of a struct that no silo made.
	ErrUnbound = errors.New("the grain was not made by a silo. Get a reference from the generated Get function; in tests, " +
		"from a cluster of package graintest. If a state is new, run go generate. In a constructor, move this to OnActivate")
	// ErrDecode: bytes that are no encoding of what was expected.
	ErrDecode = errors.New("cannot decode")
	// ErrReplyLost: the atomic block of a retried call is committed, but its reply was not kept.
	ErrReplyLost = errors.New("the call has committed, but its reply was not kept. " +
		"A reply is kept if the method returns the result of its only writing transaction")
	// ErrDenied: the silos' Config.Authorize refused it; it was not executed, and asking again does not
	// help.
	ErrDenied = errors.New("not authorized")
	// ErrNoLease: the call did not run, because the silos that it reached have no lease: they are cut off
	// from most of the others, and only those may serve grains. It is an ErrNotExecuted too.
	ErrNoLease = fmt.Errorf("the silo does not reach a majority of the silos, which serving grains requires. Call from another silo, or later: %w",
		ErrNotExecuted)
	// ErrFenced: the silo may not run the turn any more: its lease has run out, or another silo has the grain. It never
	// travels: the caller is told ErrUnknown.
	ErrFenced = errors.New("the silo has lost the right to run this turn, which has no further effect. Return")
	// ErrOverloaded: the call did not run, because too much waits already, at its grain, its silo or this node. It is an
	// ErrNotExecuted too. Calling again at once makes the overload worse.
	ErrOverloaded = fmt.Errorf("too many calls are waiting. Call again later: %w", ErrNotExecuted)
	// ErrIncompatible: the call did not run, because caller and silo were built from interfaces that cannot
	// talk.
	ErrIncompatible = errors.New("caller and silo were built from incompatible versions of the interface")
	// ErrStreamLost: an iterator's grain has moved, or ended, in the middle of it, or its reader paused for too
	// long. What was read is good; nothing says whether there was more. Range over a new one.
	ErrStreamLost = errors.New("the iterator was lost before its end. Range over a new one")
	// ErrYieldInBlock: a method that returns an iterator has yielded from inside an atomic block that it began,
	// which would stay open for as long as the reader likes. The block had no effect, and the iterator is over.
	ErrYieldInBlock = errors.New("the method yielded inside an atomic block. Collect there, and yield after the block")
	// ErrOneWayInBlock: a one-way call was made inside an atomic block, which it would leave before that is
	// decided. It is an ErrNotExecuted too.
	ErrOneWayInBlock = fmt.Errorf("a one-way call cannot be part of an atomic block. Make it after the block: %w", ErrNotExecuted)
	// ErrUnfinishedCall: an atomic block, or a method in its transaction, returned while one of its calls was still running.
	ErrUnfinishedCall = errors.New("an atomic block, or a method that it called, returned while one of its calls was still running. " +
		"Wait for all goroutines, or use grains.Parallel")
	// ErrWrongRetry: the context of txn.Retry was used for something other than the call that its id names. Nothing has run.
	ErrWrongRetry = errors.New("txn.Retry repeats only the call that its id names. Pass its context to that call alone")
	// ErrUnsupported: this kind of node cannot serve the request.
	ErrUnsupported = errors.New("not possible on this node")
)

// frameworkErrors by the number that travels; numbers are never used again for another error.
var frameworkErrors = []error{
	1: ErrUnknown, 2: ErrNotExecuted, 3: ErrNoSuchKind, 4: ErrNoSuchMethod, 5: ErrCycle, 6: ErrTooLarge, 7: ErrPanic,
	8: ErrNoBlock, 9: ErrOutsideBlock, 10: ErrAborted, 11: ErrUnbound, 12: ErrDecode, 13: ErrReplyLost, 14: ErrUnsupported,
	15: context.Canceled, 16: context.DeadlineExceeded, 17: ErrDenied,
	18: ErrNoLease, 19: ErrOverloaded, 20: ErrIncompatible, 21: ErrStreamLost,
	22: ErrYieldInBlock, 23: ErrOneWayInBlock, 24: ErrNestedUpdate, 25: ErrReadOnly, 26: errUnserved,
	27: ErrSaveInBlock, 28: ErrClientGone, 29: ErrObserverGone, 30: ErrDeleted, 31: ErrUnfinishedCall, 32: ErrWrongRetry,
	33: ErrNotActive,
}

// errUnserved marks the error of a method that failed inside an atomic block because one of its calls was not executed. It
// takes the place of ErrNotExecuted, which the method's caller must not see, until Undone turns it into ErrAborted. Users
// are not shown it: while the block's function runs, what the block has done so far still counts.
var errUnserved = errors.New("a call inside of the atomic block was not executed")

// NotEverywhere is the error of changing a variable in an atomic block while the builds of some silos lack that variable.
// Each silo decides blocks by itself, and those silos could not. It is an ErrNoSuchKind.
type NotEverywhere struct {
	Variable string   // its name as declared
	Silos    []string // addresses, or "in region NAME" for the silos of a linked region
}

func (e *NotEverywhere) Error() string {
	return fmt.Sprintf("variable %s cannot be changed in an atomic block yet, because the builds of silos %s do not have it: upgrade them first: %v",
		e.Variable, strings.Join(e.Silos, ", "), ErrNoSuchKind)
}

// Unwrap returns ErrNoSuchKind.
func (e *NotEverywhere) Unwrap() error { return ErrNoSuchKind }

// InDoubt is the error of an atomic block that was submitted, and whose outcome this node did not learn
// in time. Ask txn.Outcome(ctx, c, ID).
type InDoubt struct{ ID BlockID }

func (e *InDoubt) Error() string {
	return fmt.Sprintf("atomic block %v is in doubt: it was submitted and no outcome came in time; ask txn.Outcome", e.ID)
}

// Is makes an InDoubt an ErrUnknown too.
func (e *InDoubt) Is(target error) bool { return target == ErrUnknown }

// RemoteError is an error of a method that is no exported error of the interface's package: its text is all that
// travels. With location transparency it arrives inside an error that also matches the sentinels of the original, so find it
// with errors.As.
type RemoteError struct{ Text string }

func (e *RemoteError) Error() string { return e.Text }

// DecodeFailure wraps what a codec said of bytes that it refused.
type DecodeFailure struct{ Err error }

func (e *DecodeFailure) Error() string   { return "cannot decode: " + e.Err.Error() }
func (e *DecodeFailure) Unwrap() []error { return []error{ErrDecode, e.Err} }

// ErrorTable holds the errors of an interface's package by their locked numbers.
type ErrorTable struct {
	Package string
	Errors  []ErrorEntry
	// Transparent is set in the table of methods with location transparency. Sentinels and error structs of other packages
	// then travel too, and a local caller gets each error as a remote caller would.
	Transparent bool
}

// decode returns the error with that number, or nil if t has none.
func (t *ErrorTable) decode(number uint64, payload []byte) (cause, err error) {
	for _, e := range t.Errors {
		if uint64(e.Number) == number {
			return e.decode(payload)
		}
	}

	return nil, nil
}

// ErrorEntry is one error that keeps its identity across the wire.
type ErrorEntry struct {
	Number   uint32
	sentinel error // nil for an error struct
	find     func(error) ([]byte, bool)
	decode   func([]byte) (error, error)
	attach   func(error, []byte) error // only of a gRPC status
}

// Sentinel returns the entry of a package-level error.
func Sentinel(number uint32, sentinel error) ErrorEntry {
	return ErrorEntry{number, sentinel,
		func(err error) ([]byte, bool) { return nil, errors.Is(err, sentinel) },
		func([]byte) (error, error) { return sentinel, nil }, nil}
}

// ErrorStruct returns the entry of an exported error struct; T is the type that is returned as an error,
// a struct or a pointer to one.
func ErrorStruct[T error](number uint32, codec Codec[T]) ErrorEntry {
	var none T
	pointer := reflect.TypeOf((*T)(nil)).Elem().Kind() == reflect.Pointer
	return ErrorEntry{number, nil,
		func(err error) ([]byte, bool) {
			var e T
			if !errors.As(err, &e) {
				return nil, false
			}
			return codec.Append(nil, e), true
		},
		func(b []byte) (error, error) {
			e, err := codec.Decode(b)
			if err != nil || pointer && any(e) == any(none) { // a nil pointer has no text of its own
				return nil, err
			}
			return e, nil
		}, nil}
}

// receivedError is an error that came over the wire: the sender's text, and the errors inside it that this build knows.
type receivedError struct {
	text   string
	causes []error
	// These are set only with location transparency.
	marks   []errorMark
	foreign []foreignError
}

func (e *receivedError) Error() string   { return e.text }
func (e *receivedError) Unwrap() []error { return e.causes }

const (
	// The field numbers of an encoded error (see formats.go), and the most causes that a decoder accepts.
	errText, errFramework, errEntry, errDoubt, errCall, errCallError = 1, 2, 3, 4, 5, 6
	errQuota, errReason                                              = 7, 8
	maxCauses                                                        = 64
)

// maxErrorStruct bounds the encoding of one error struct. What is larger keeps its text and loses its
// identity. It also bounds how deep errors inside errors can be nested by whoever sends bytes.
const maxErrorStruct = 64 << 10

// fate is what the encoder of an error knows about whether the call ran. It filters out framework errors that would say
// otherwise.
type fate uint8

const (
	fateAsStated  fate = iota // nothing is known: all that the error says travels
	methodRan                 // the method ran: an ErrNotExecuted inside is about a further call, and is dropped
	methodNotRun              // the method surely did not run: an ErrUnknown inside is dropped too
	methodChanged             // the method ran, and has changed something: an ErrAborted inside is dropped too
)

// allows says whether a framework error keeps its identity in the encoding. Errors that wrap ErrNotExecuted, such as
// ErrOverloaded, are dropped with it.
func (f fate) allows(known error) bool {
	switch {
	case f == fateAsStated:
		return true
	case f == methodNotRun && known == ErrUnknown, f == methodChanged && known == ErrAborted:
		return false
	}

	return !errors.Is(known, ErrNotExecuted)
}

// MethodError returns a method's error as its caller sees it, on this silo or another. The result is no ErrNotExecuted, even
// if a call that the method made was not executed: the method itself ran, so its caller must not repeat it. The *CallError
// of such a further call is inside the result, and never the result itself. It panics if a method of err does.
func MethodError(err error, t *ErrorTable) error { return errorForCaller(err, t, methodRan) }

// errorForCaller filters err by a fate. Where there is anything to filter, and always with location transparency, it encodes
// and decodes err, so that a local caller sees what a remote one would.
func errorForCaller(err error, t *ErrorTable, f fate) error {
	_ = err.Error() // it may panic for a nil pointer, and must do so while that still counts as the method's panic

	// errors.Is might never return on an error with too many parts, so local callers get the flat form too.
	if t.convertsLocalErrors() || hasTooManyParts(err) {
		return DecodeError(appendError(nil, err, t, f), t)
	}

	// Most errors have no CallError to mark as passed on and no fate to drop. They stay as they are.
	_, passedOn := errors.AsType[*CallError](err)
	if !passedOn && !errors.Is(err, ErrNotExecuted) && (f != methodNotRun || !errors.Is(err, ErrUnknown)) {
		return err
	}
	return DecodeError(appendError(nil, err, t, f), t)
}

// Undone takes the error with which the function of an atomic block has ended, and the block with it. If the cause is a call
// or an operation on a variable that was not executed, and may succeed later, the result is an ErrAborted too, with the same
// text: nothing has happened, and the caller may begin again. Any other error is returned as it is.
func Undone(err error) error {
	if unserved(err) {
		return &markedError{err, ErrAborted}
	}
	return err
}

// insideBlock adds errUnserved to the error of a method that ran in an atomic block and failed because a further call was
// not executed. The method's callers do not see that ErrNotExecuted, because the method may have done something before. But
// the block has to know of it.
func insideBlock(ctx context.Context, err error) error {
	if BlockOf(ctx) != nil && unserved(err) {
		return &markedError{err, errUnserved}
	}
	return err
}

// unserved says whether err stems from a call that was not executed and may succeed later. It is false for an ErrAborted.
func unserved(err error) bool {
	if err == nil {
		return false
	}

	if hasTooManyParts(err) {
		err = flatten(err)
	}

	if !errors.Is(err, ErrNotExecuted) && !errors.Is(err, errUnserved) || errors.Is(err, ErrAborted) {
		return false
	}

	for _, lasting := range []error{ErrTooLarge, ErrNoSuchMethod, ErrOneWayInBlock, ErrNotActive} {
		if errors.Is(err, lasting) {
			return false
		}
	}

	return true
}

// markedError has the text of one error, and also matches a second one in errors.Is.
type markedError struct {
	error
	too error
}

func (m *markedError) Unwrap() []error { return []error{m.error, m.too} }

// AppendMethodError is AppendError for the error that a method returned.
func AppendMethodError(b []byte, err error, t *ErrorTable) []byte {
	return appendError(b, err, t, methodRan)
}

// AppendError appends the encoding of err: its text, and the identity of every error in it that t or this
// package knows. A *CallError arrives as one.
func AppendError(b []byte, err error, t *ErrorTable) []byte {
	return appendError(b, err, t, fateAsStated)
}

func appendError(b []byte, err error, t *ErrorTable, f fate) []byte {
	return appendErrorAt(b, err, t, f, 0)
}

// appendErrorAt encodes an error that is the cause of so many CallErrors around it.
func appendErrorAt(b []byte, err error, t *ErrorTable, f fate, depth int) []byte {
	b = protowire.AppendTag(b, errText, protowire.BytesType)
	b = protowire.AppendString(b, shortened(sentText(err, f)))

	whole := err
	if hasTooManyParts(err) {
		err = flatten(err)
	}

	if ce, ok := errors.AsType[*CallError](err); ok && depth < maxCallDepth {
		own := f == fateAsStated && err == error(ce)
		b = appendMessage(b, errCallError, ce.append(nil, own, t, f, depth))
	}
	for n, known := range frameworkErrors {
		if known == nil || !f.allows(known) {
			continue
		}
		if errors.Is(err, known) {
			b = AppendUint(b, errFramework, uint64(n))
		}
	}
	if doubt := (*InDoubt)(nil); f != methodNotRun && errors.As(err, &doubt) {
		b = appendMessage(b, errDoubt, putBlockID(nil, &doubt.ID))
	}
	if ce := (*CallError)(nil); errors.As(err, &ce) && !ce.Call.IsZero() {
		b = appendMessage(b, errCall, putBlockID(nil, &ce.Call))
	}
	if over := (*OverQuota)(nil); f.allows(ErrOverloaded) && errors.As(err, &over) {
		b = appendMessage(b, errQuota, over.Append(nil))
	}
	if d, ok := errors.AsType[reasonedError](err); ok && errors.Is(err, ErrDenied) {
		b = AppendString(b, errReason, shortened(d.DenialReason()))
	}
	if t == nil {
		return b
	}
	for _, e := range t.Errors {
		if payload, ok := e.find(err); ok && len(payload) <= maxErrorStruct {
			b = appendMessage(b, errEntry, putNumberedError(nil, &numberedError{uint64(e.Number), payload}))
		}
	}

	if t.Transparent {
		b = appendMarks(b, err, chainOf(whole), t)
	}
	return b
}

// DecodeError makes the error that AppendError encoded. Bytes that are none give an ErrDecode.
func DecodeError(b []byte, t *ErrorTable) error { return decodeError(b, t, 0) }

func decodeError(b []byte, t *ErrorTable, depth int) error {
	e := &receivedError{}
	var call *CallError // comes before the fields that say less of the same
	err := EachField(b, func(f Field) error {
		if len(e.causes) > maxCauses {
			return f.Errorf("more than %d causes", maxCauses)
		}

		switch f.Number {
		case errText:
			s, err := f.String()
			e.text = s
			return err
		case errFramework:
			return f.eachUint(func(n uint64) error {
				if len(e.causes) > maxCauses {
					return f.Errorf("more than %d causes", maxCauses)
				}

				if n < uint64(len(frameworkErrors)) && frameworkErrors[n] != nil {
					e.causes = append(e.causes, frameworkErrors[n])
				}

				return nil
			})
		case errDoubt:
			id, err := DecodeMessage(f, decodeBlockID)
			e.causes = append(e.causes, &InDoubt{id})
			return err
		case errCall:
			id, err := DecodeMessage(f, decodeBlockID)
			if call == nil {
				e.causes = append(e.causes, &CallError{Call: id, Cause: ErrUnknown})
			}
			return err
		case errCallError:
			if call != nil || depth == maxCallDepth {
				return nil
			}

			var err error
			call, err = decodeCallError(f, t, depth)
			e.causes = append(e.causes, call)

			return err
		case errQuota:
			over, err := DecodeOverQuota(f)
			e.causes = append(e.causes, over)
			return err
		case errReason:
			reason, err := f.String()
			e.causes = append(e.causes, receivedDenial(reason))
			return err
		case errEntry:
			cause, err := decodeEntry(f, t)
			if cause != nil {
				e.causes = append(e.causes, cause)
			}
			return err
		}

		if t.isTransparent() {
			return e.readMark(f)
		}

		return nil
	})
	if err != nil {
		return fmt.Errorf("the error that a call returned: %w", &DecodeFailure{err})
	}

	if len(e.causes) == 0 {
		remote := &RemoteError{e.text}
		if e.marksAreIn(remote) {
			return remote
		}

		e.causes = []error{remote}
		return e
	}

	// Where one cause is the whole error, it is returned unwrapped, so that == and type assertions work as after a local
	// call. A CallError that was passed on stays wrapped: bare, it would look like the failure of this call.
	if call != nil && !call.PassedOn && call.isSentAs(e.text) {
		return call
	}

	for _, cause := range e.causes {
		if cause != error(call) && e.equivalentTo(cause) {
			return cause
		}
	}

	return t.attachStatus(e, b)
}

// equivalentTo says whether cause has the text of e and matches all its other causes, so that it can be returned in place of
// e.
func (e *receivedError) equivalentTo(cause error) (all bool) {
	if !hasText(cause, e.text) {
		return false
	}
	defer func() { _ = recover() }()

	for _, other := range e.causes {
		if len(e.causes) > 1 && !errors.Is(cause, other) {
			return false
		}
	}

	return e.marksAreIn(cause)
}

// hasText says whether that is the text of err. The Error method of an error struct may panic for what
// hostile bytes put into it.
func hasText(err error, text string) (has bool) {
	defer func() { _ = recover() }()
	return err.Error() == text
}

// numberedError is an error of an ErrorTable.
//
//pb:options always decode=decodeNumbered
type numberedError struct {
	number  uint64 `pb:"1"`
	payload []byte `pb:"2"`
}

func decodeEntry(f Field, t *ErrorTable) (cause, err error) {
	m, err := DecodeMessage(f, decodeNumbered)
	number := m.number
	payload := m.payload

	if err != nil || t == nil {
		return nil, err
	}
	if len(payload) > maxErrorStruct {
		return nil, f.Errorf("an error struct of %d bytes, of %d at most", len(payload), maxErrorStruct)
	}

	return t.decode(number, payload)
}

func appendMessage(b []byte, number protowire.Number, m []byte) []byte {
	b = protowire.AppendTag(b, number, protowire.BytesType)
	return protowire.AppendBytes(b, m)
}
