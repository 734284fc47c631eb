package wire

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file has the framework's errors, and the wire format of any error. AppendError writes the text, and a number for each
// wrapped error that the framework or the interface's ErrorTable knows. DecodeError rebuilds an error in which errors.Is and
// errors.As find those errors. The length of the text and the size of the error tree are limited first (errortree.go). With
// location transparency, more information is sent (errorsignatures.go).
//
// The central rule is that a caller may retry a call after ErrNotExecuted. So if a method has run and returns the ErrNotExecuted
// of a nested call, that identity must not reach the method's caller (see knownOutcome). In a transaction a retry is safe
// nevertheless, once the transaction has been rolled back. So within a transaction the information is sent as a different error:
//
//  1. markInnerNotExecuted marks the method's error with errInnerNotExecuted.
//  2. The encoding drops ErrNotExecuted, and keeps errInnerNotExecuted.
//  3. When the atomic block has returned the error, Undone makes it an ErrAborted.

// Errors that describe what happened to a call, independent of the called method. errors.Is finds each of them in an error whose
// text describes what happened, to which grain, and what to do. Their texts reach nodes of other releases, so they must not
// change.
var (
	// ErrUnknown means that the call was sent and its outcome is unknown: it may have run. Ask txn.Outcome if the call begins a
	// transaction. Otherwise call again only if that is harmless.
	ErrUnknown = errors.New("unknown whether the call was executed")
	// ErrNotExecuted means that the call did not run and never will, so a retry is safe. Most refusals for which a retry does not
	// help do not match it; package grains has the list.
	ErrNotExecuted = errors.New("the call was not executed")
	// ErrNoSuchKind means that no reachable silo hosts the kind.
	ErrNoSuchKind = errors.New("no silo hosts this kind")
	// ErrNoSuchMethod means that the call did not run, because the silo's version of the interface has no such method. It is an
	// ErrNotExecuted too: if the silos are older than the caller, the call succeeds once they have been upgraded.
	ErrNoSuchMethod = fmt.Errorf("the grain has no such method there: %w", ErrNotExecuted)
	// ErrCycle means that the call would deadlock: it would wait for a grain that is waiting for it.
	ErrCycle = errors.New("the call would wait for itself. Return first, make the calls in one atomic block, or declare the waiting method reentrant")
	// ErrTooLarge means that the arguments or the result exceed the maximum size of a message.
	ErrTooLarge = errors.New("the message is too large")
	// ErrPanic means that the method panicked. The stack trace is in the silo's log.
	ErrPanic = errors.New("the grain's method panicked")
	// ErrNoBlock means that transactional state was used outside a transaction.
	ErrNoBlock = errors.New("txn.State was used outside an atomic block. Use it inside txn.Atomic")
	// ErrOutsideBlock means that a transaction is open in this turn, and the context that was passed does not belong to it.
	ErrOutsideBlock = errors.New("the context does not belong to the open atomic block. Pass the ctx that the block's function received")
	// ErrNestedUpdate means that a state was updated from within its own Update. The outer Update has had no effect.
	ErrNestedUpdate = errors.New("the state was updated within its own Update, which would undo that: " +
		"make calls that may come back to the grain before Update or after it")
	// ErrReadOnly means that a method with //grain:readonly tried to change its grain's state.
	ErrReadOnly = errors.New("a readonly method changes no state: take the directive //grain:readonly off the method")
	// ErrSaveInBlock means that durable state was saved inside a transaction.
	ErrSaveInBlock = errors.New("durable state cannot be saved inside an atomic block, because it would stay if the block is undone: " +
		"save it before or after the block, or use a txn.State")
	// ErrAborted means that the transaction had no effect, so a retry is safe.
	ErrAborted = errors.New("the atomic block was aborted")
	// ErrClientGone means that the ledger no longer remembers the transaction's id, or the number in that id (BlockID.Client)
	// that identifies its coordinator, the node that runs the transaction. That coordinator gets a new number.
	ErrClientGone = errors.New("the coordinator's client number has ended")
	// ErrUnbound means that a state field was used in a struct that no silo created.
	ErrUnbound = errors.New("the grain was not made by a silo. Get a reference from the generated Get function; in tests, " +
		"from a cluster of package graintest. If a state is new, run go generate. In a constructor, move this to OnActivate")
	// ErrDecode means that bytes are not a valid encoding of the expected type.
	ErrDecode = errors.New("cannot decode")
	// ErrReplyLost means that the transaction of a retried call has committed, but its reply was not kept.
	ErrReplyLost = errors.New("the call has committed, but its reply was not kept. " +
		"A reply is kept if the method returns the result of its only writing transaction")
	// ErrDenied means that the request was not authorized, for example by the silos' Config.Authorize. It was not executed, and a
	// retry does not help.
	ErrDenied = errors.New("not authorized")
	// ErrNoLease means that the call did not run, because the silos that it reached have no lease. They are cut off from the
	// majority of the silos, and only the majority may serve grains. It is an ErrNotExecuted too.
	ErrNoLease = fmt.Errorf("the silo does not reach a majority of the silos, which serving grains requires. Call from another silo, or later: %w",
		ErrNotExecuted)
	// ErrFenced means that the silo may no longer run the turn: its lease has expired, or another silo hosts the grain. It is
	// never sent to the caller, which gets ErrUnknown instead.
	ErrFenced = errors.New("the silo has lost the right to run this turn, which has no further effect. Return")
	// ErrOverloaded means that the call did not run, because too many calls are already queued at its grain, at its silo or on
	// this node. It is an ErrNotExecuted too. Retrying immediately makes the overload worse.
	ErrOverloaded = fmt.Errorf("too many calls are waiting. Call again later: %w", ErrNotExecuted)
	// ErrIncompatible means that the call did not run, because the caller and the silo were built from incompatible versions of
	// the interface.
	ErrIncompatible = errors.New("caller and silo were built from incompatible versions of the interface")
	// ErrStreamLost means that an iterator's grain moved or was deactivated during the iteration, or that its reader paused for
	// too long. The elements that were read are valid, but it is unknown whether there were more. Range over a new iterator.
	ErrStreamLost = errors.New("the iterator was lost before its end. Range over a new one")
	// ErrYieldInBlock means that a method that returns an iterator yielded from inside a transaction that it had begun, which
	// would stay open for as long as the reader likes. The transaction had no effect, and the iterator has ended.
	ErrYieldInBlock = errors.New("the method yielded inside an atomic block. Collect there, and yield after the block")
	// ErrOneWayInBlock means that a one-way call was made inside a transaction. The call would escape from the transaction before
	// the outcome is decided. It is an ErrNotExecuted too.
	ErrOneWayInBlock = fmt.Errorf("a one-way call cannot be part of an atomic block. Make it after the block: %w", ErrNotExecuted)
	// ErrUnfinishedCall means that an atomic block, or a method in its transaction, returned while one of its calls was still
	// running.
	ErrUnfinishedCall = errors.New("an atomic block, or a method that it called, returned while one of its calls was still running. " +
		"Wait for all goroutines, or use grains.Parallel")
	// ErrWrongRetry means that the context of txn.Retry was used for something other than the call that its id names. Nothing has
	// run.
	ErrWrongRetry = errors.New("txn.Retry repeats only the call that its id names. Pass its context to that call alone")
	// ErrUnsupported means that this kind of node cannot serve the request.
	ErrUnsupported = errors.New("not possible on this node")
)

// frameworkErrors is indexed by each error's number in the wire format. A number is never reused for another error.
var frameworkErrors = []error{
	1: ErrUnknown, 2: ErrNotExecuted, 3: ErrNoSuchKind, 4: ErrNoSuchMethod, 5: ErrCycle, 6: ErrTooLarge, 7: ErrPanic,
	8: ErrNoBlock, 9: ErrOutsideBlock, 10: ErrAborted, 11: ErrUnbound, 12: ErrDecode, 13: ErrReplyLost, 14: ErrUnsupported,
	15: context.Canceled, 16: context.DeadlineExceeded, 17: ErrDenied,
	18: ErrNoLease, 19: ErrOverloaded, 20: ErrIncompatible, 21: ErrStreamLost,
	22: ErrYieldInBlock, 23: ErrOneWayInBlock, 24: ErrNestedUpdate, 25: ErrReadOnly, 26: errInnerNotExecuted,
	27: ErrSaveInBlock, 28: ErrClientGone, 29: ErrObserverGone, 30: ErrDeleted, 31: ErrUnfinishedCall, 32: ErrWrongRetry,
	33: ErrNotActive,
}

// errInnerNotExecuted marks the error of a method that failed inside a transaction because one of its calls was not executed. It takes
// the place of ErrNotExecuted, which the method's caller must not see, until Undone turns it into ErrAborted. It is hidden from
// applications, because while the atomic block is still running, the transaction's changes so far remain in place.
var errInnerNotExecuted = errors.New("a call inside of the atomic block was not executed")

// NotEverywhere is the error of changing a variable in a transaction while the builds of some silos lack that variable. Each silo
// decides the outcome of transactions by itself, and those silos would be unable to. It is an ErrNoSuchKind.
type NotEverywhere struct {
	Variable string   // its name as declared
	Silos    []string // addresses, or "in region NAME" for the silos of a linked region
}

func (e *NotEverywhere) Error() string {
	// Devices match "in an atomic block yet", so those words must not change.
	return fmt.Sprintf("variable %s cannot be changed in an atomic block yet, because the builds of silos %s do not have it: upgrade them first: %v",
		e.Variable, strings.Join(e.Silos, ", "), ErrNoSuchKind)
}

// Unwrap returns ErrNoSuchKind.
func (e *NotEverywhere) Unwrap() error { return ErrNoSuchKind }

// InDoubt is the error of a transaction that was submitted, and whose outcome this node did not learn in time. Ask
// txn.Outcome(ctx, c, ID).
type InDoubt struct{ ID BlockID }

func (e *InDoubt) Error() string {
	return fmt.Sprintf("atomic block %v is in doubt: it was submitted and no outcome came in time; ask txn.Outcome", e.ID)
}

// Is makes an InDoubt an ErrUnknown too.
func (e *InDoubt) Is(target error) bool { return target == ErrUnknown }

// RemoteError represents a method's error that is not an exported error of the interface's package, so that only its text is
// sent. With location transparency it arrives wrapped in an error that also matches the sentinels of the original, so find it
// with errors.As.
type RemoteError struct{ Text string }

func (e *RemoteError) Error() string { return e.Text }

// DecodeFailure wraps the error with which a codec rejected its input.
type DecodeFailure struct{ Err error }

func (e *DecodeFailure) Error() string   { return "cannot decode: " + e.Err.Error() }
func (e *DecodeFailure) Unwrap() []error { return []error{ErrDecode, e.Err} }

// ErrorTable holds the errors of an interface's package by their numbers in grainc's lock file.
type ErrorTable struct {
	Package string
	Errors  []ErrorEntry
	// Transparent is set in the table of methods with location transparency. Sentinels and error structs of other packages are
	// then sent too, and a local caller gets each error as a remote caller would.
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
	attach   func(error, []byte) error // set only for a gRPC status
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
	var zero T
	isPointer := reflect.TypeOf((*T)(nil)).Elem().Kind() == reflect.Pointer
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
			if err != nil || isPointer && any(e) == any(zero) { // a nil pointer has no text of its own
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
	signatures []errorSignature
	foreign    []foreignError
}

func (e *receivedError) Error() string   { return e.text }
func (e *receivedError) Unwrap() []error { return e.causes }

const (
	// The field numbers of an encoded error (see formats.go), and the maximum number of causes that a decoder accepts.
	errText, errFramework, errEntry, errInDoubtID, errCall, errCallError = 1, 2, 3, 4, 5, 6
	errQuota, errReason                                                  = 7, 8
	maxCauses                                                            = 64
)

// maxErrorStruct limits the size of the encoding of one error struct. A larger error keeps its text but loses its identity. The
// limit also bounds how deeply a sender can nest errors inside errors.
const maxErrorStruct = 64 << 10

// knownOutcome is what the encoder of an error knows about whether the call ran. It filters out framework errors that would
// contradict that outcome.
type knownOutcome uint8

const (
	outcomeAsStated knownOutcome = iota // nothing is known, so the error is encoded in full
	methodRan                           // the method ran: an ErrNotExecuted inside belongs to a nested call, and is dropped
	methodNotRun                        // the method certainly did not run: an ErrUnknown inside is dropped too
	methodChanged                       // the method ran, and has changed something: an ErrAborted inside is dropped too
)

// allows reports whether a framework error keeps its identity in the encoding. Errors that wrap ErrNotExecuted, such as
// ErrOverloaded, are dropped with it.
func (o knownOutcome) allows(known error) bool {
	switch {
	case o == outcomeAsStated:
		return true
	case o == methodNotRun && known == ErrUnknown, o == methodChanged && known == ErrAborted:
		return false
	}

	return !errors.Is(known, ErrNotExecuted)
}

// MethodError returns a method's error as its caller sees it, on this silo or another. The result is not an ErrNotExecuted, even
// if a call that the method made was not executed: the method itself ran, so its caller must not retry it. The *CallError of such
// a nested call is wrapped in the result, and is never the result itself. MethodError panics if a method of err panics.
func MethodError(err error, t *ErrorTable) error { return errorForCaller(err, t, methodRan) }

// errorForCaller filters err by the outcome. If there is anything to filter, and always with location transparency, it encodes
// and decodes err, so that a local caller sees what a remote one would.
func errorForCaller(err error, t *ErrorTable, outcome knownOutcome) error {
	_ = err.Error() // it may panic for a nil pointer, and must do so while that still counts as the method's panic

	// errors.Is might never return on an error that wraps too many others, so local callers also get it flattened (errortree.go).
	if t.convertsLocalErrors() || isTreeTooLarge(err) {
		return DecodeError(appendError(nil, err, t, outcome), t)
	}

	// Most errors have no CallError to mark as passed on and no outcome to drop, and are returned unchanged.
	_, passedOn := errors.AsType[*CallError](err)
	if !passedOn && !errors.Is(err, ErrNotExecuted) && (outcome != methodNotRun || !errors.Is(err, ErrUnknown)) {
		return err
	}
	return DecodeError(appendError(nil, err, t, outcome), t)
}

// Undone converts the error that an atomic block has returned, and that has rolled its transaction back. If the cause is a call
// or an operation on a variable that was not executed, and may succeed later, the result is an ErrAborted too, with the same
// text: nothing has happened, and the caller may retry. Any other error is returned unchanged.
func Undone(err error) error {
	if isNotExecutedYet(err) {
		return &markedError{err, ErrAborted}
	}
	return err
}

// markInnerNotExecuted adds errInnerNotExecuted to the error of a method that ran in a transaction and failed because a nested call
// was not executed. The method's callers do not see that ErrNotExecuted, because the method may have had effects before it
// failed. But the transaction has to know about it.
func markInnerNotExecuted(ctx context.Context, err error) error {
	if BlockOf(ctx) != nil && isNotExecutedYet(err) {
		return &markedError{err, errInnerNotExecuted}
	}
	return err
}

// isNotExecutedYet reports whether err stems from a call that was not executed and may succeed later. It is false for an ErrAborted.
func isNotExecutedYet(err error) bool {
	if err == nil {
		return false
	}

	if isTreeTooLarge(err) {
		err = flatten(err)
	}

	if !errors.Is(err, ErrNotExecuted) && !errors.Is(err, errInnerNotExecuted) || errors.Is(err, ErrAborted) {
		return false
	}

	for _, permanent := range []error{ErrTooLarge, ErrNoSuchMethod, ErrOneWayInBlock, ErrNotActive} {
		if errors.Is(err, permanent) {
			return false
		}
	}

	return true
}

// markedError has the text of one error, and also matches a second one in errors.Is.
type markedError struct {
	error
	mark error
}

func (m *markedError) Unwrap() []error { return []error{m.error, m.mark} }

// AppendMethodError is AppendError for the error that a method returned.
func AppendMethodError(b []byte, err error, t *ErrorTable) []byte {
	return appendError(b, err, t, methodRan)
}

// AppendError appends the encoding of err: its text, and the identity of every error in it that t or this package knows. A
// *CallError is decoded as a *CallError again.
func AppendError(b []byte, err error, t *ErrorTable) []byte {
	return appendError(b, err, t, outcomeAsStated)
}

func appendError(b []byte, err error, t *ErrorTable, outcome knownOutcome) []byte {
	return appendErrorAt(b, err, t, outcome, 0)
}

// appendErrorAt encodes an error that is nested inside depth CallErrors.
func appendErrorAt(b []byte, err error, t *ErrorTable, outcome knownOutcome, depth int) []byte {
	b = protowire.AppendTag(b, errText, protowire.BytesType)
	b = protowire.AppendString(b, truncateErrorText(sentText(err, outcome)))

	original := err
	if isTreeTooLarge(err) {
		err = flatten(err)
	}

	if callErr, ok := errors.AsType[*CallError](err); ok && depth < maxCallDepth {
		own := outcome == outcomeAsStated && err == error(callErr)
		b = appendMessage(b, errCallError, callErr.append(nil, own, t, outcome, depth))
	}
	for n, known := range frameworkErrors {
		if known == nil || !outcome.allows(known) {
			continue
		}
		if errors.Is(err, known) {
			b = AppendUint(b, errFramework, uint64(n))
		}
	}
	if inDoubt := (*InDoubt)(nil); outcome != methodNotRun && errors.As(err, &inDoubt) {
		b = appendMessage(b, errInDoubtID, putBlockID(nil, &inDoubt.ID))
	}
	if callErr := (*CallError)(nil); errors.As(err, &callErr) && !callErr.Call.IsZero() {
		b = appendMessage(b, errCall, putBlockID(nil, &callErr.Call))
	}
	if overQuota := (*OverQuota)(nil); outcome.allows(ErrOverloaded) && errors.As(err, &overQuota) {
		b = appendMessage(b, errQuota, overQuota.Append(nil))
	}
	if d, ok := errors.AsType[reasonedError](err); ok && errors.Is(err, ErrDenied) {
		b = AppendString(b, errReason, truncateErrorText(d.DenialReason()))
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
		b = appendTransparencyFields(b, err, chainOf(original), t)
	}
	return b
}

// DecodeError decodes an error that AppendError encoded. It returns an ErrDecode if b is not such an encoding.
func DecodeError(b []byte, t *ErrorTable) error { return decodeError(b, t, 0) }

func decodeError(b []byte, t *ErrorTable, depth int) error {
	e := &receivedError{}
	var call *CallError // encoded before errCall, which holds a subset of the same information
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
		case errInDoubtID:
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
			overQuota, err := DecodeOverQuota(f)
			e.causes = append(e.causes, overQuota)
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
			return e.readTransparencyField(f)
		}

		return nil
	})
	if err != nil {
		return fmt.Errorf("the error that a call returned: %w", &DecodeFailure{err})
	}

	if len(e.causes) == 0 {
		remote := &RemoteError{e.text}
		if e.signaturesAreIn(remote) {
			return remote
		}

		e.causes = []error{remote}
		return e
	}

	// If a single cause is equivalent to the whole error, it is returned unwrapped, so that == and type assertions work as they
	// do after a local call. A CallError that was passed on stays wrapped, because it would otherwise look like the failure of
	// this call.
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

// equivalentTo reports whether cause has the text of e and matches all its other causes, so that it can be returned in place of
// e.
func (e *receivedError) equivalentTo(cause error) (equivalent bool) {
	if !hasText(cause, e.text) {
		return false
	}
	defer func() { _ = recover() }()

	for _, other := range e.causes {
		if len(e.causes) > 1 && !errors.Is(cause, other) {
			return false
		}
	}

	return e.signaturesAreIn(cause)
}

// hasText reports whether text is the text of err. It recovers from panics, because the Error method of an error struct may panic
// on values that were decoded from hostile input.
func hasText(err error, text string) (matches bool) {
	defer func() { _ = recover() }()
	return err.Error() == text
}

// numberedError is the wire format of an error that an ErrorTable lists.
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
