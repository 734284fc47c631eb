package wire

import (
	"context"
	"errors"
	"io/fs"
	"reflect"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
)

// With location transparency, the encoding of a method's error preserves more than the framework's errors and the errors of the
// interface's package. This file has that part of the encoding, which only a transparent ErrorTable writes and reads. Earlier
// releases skip it.
//
//   - The signature of a comparable error in the chain is its type and its text. errors.Is matches a target with the same
//     signature, as in cockroachdb/errors. No program can tell which errors are sentinels, so every error gets a signature, the
//     innermost first. The framework's own errors never match by a signature, because the encoder drops some of them on purpose.
//   - A foreign error is an error struct of another grain package, named by that package and its number there. grainc gives each
//     error struct a method that returns its package's table. So the sender finds the codec through the value, and the receiver
//     through the target of errors.As. A node that lacks the package passes the bytes on.
//   - *crdt.NoRights and *Invalid have fields of their own.
//
// Untrusted sessions (the connections of devices and of API clients) get none of these: see ErrorForOrigin.

const (
	// The field numbers in an encoded error. They must be consecutive, for withoutTransparencyFields.
	errSignature, errForeign, errNoRights, errInvalid = 9, 10, 11, 12

	// An error carries at most maxSignatures signatures, with maxSignaturesBytes in all, and none for a text of more than
	// maxSignatureText bytes.
	maxSignatures      = 128
	maxSignaturesBytes = 16 << 10
	maxSignatureText   = 1 << 10
	// maxForeignErrors is the maximum number of error structs from other packages that an error carries.
	maxForeignErrors = 16
)

// errorSignature identifies a sentinel error across processes.
//
//pb:options decode=decodeErrorSignature
type errorSignature struct {
	typeName string `pb:"1"`
	text     string `pb:"2"`
}

// foreignError is an encoded error struct from a package other than the interface's.
//
//pb:options decode=decodeForeignError
type foreignError struct {
	packagePath string `pb:"1"`
	number      uint64 `pb:"2"`
	payload     []byte `pb:"3"`
}

// declaredError is an error struct of a grain package. grainc generates the method.
type declaredError interface{ GrainErrorTable() *ErrorTable }

// isTransparent reports whether the errors of t are sent with signatures. t may be nil.
func (t *ErrorTable) isTransparent() bool { return t != nil && t.Transparent }

// convertsLocalErrors reports whether a local caller gets each error as a remote caller would. t may be nil.
func (t *ErrorTable) convertsLocalErrors() bool {
	return t.isTransparent() && !faults.Is(faults.Location)
}

// withoutTransparency returns a table that writes none of this file's fields. t may be nil.
func (t *ErrorTable) withoutTransparency() *ErrorTable {
	if !t.isTransparent() {
		return t
	}

	return &ErrorTable{Package: t.Package, Errors: t.Errors}
}

// appendTransparencyFields appends the fields that this file defines. chain has err itself and the errors that it wraps. Only
// what errors.Is and errors.As find in err is sent, so a wrapper can hide an error that it wraps.
func appendTransparencyFields(b []byte, err error, chain []error, t *ErrorTable) []byte {
	for _, signature := range signaturesOf(err, chain, t) {
		b = appendMessage(b, errSignature, putErrorSignature(nil, &signature))
	}
	for _, foreign := range foreignErrorsOf(err, chain, t) {
		b = appendMessage(b, errForeign, putForeignError(nil, &foreign))
	}

	if noRights, _ := errors.AsType[*crdt.NoRights](err); noRights != nil {
		b = appendMessage(b, errNoRights, putNoRights(nil, noRights))
	}
	if invalid, _ := errors.AsType[*Invalid](err); invalid != nil {
		payload := putInvalid(nil, invalid)
		if len(payload) <= maxErrorStruct {
			b = appendMessage(b, errInvalid, payload)
		}
	}
	return b
}

// chainOf is like errorsInTree, but also looks inside a wrapper that has an As method instead of Unwrap.
func chainOf(err error) []error {
	chain, _ := errorsInTree(err)
	for i := 0; i < len(chain) && len(chain) < maxErrorsInTree; i++ {
		var inner error
		switch wrapper := chain[i].(type) {
		case interface{ Unwrap() error }, interface{ Unwrap() []error }:
		case interface{ As(any) bool }:
			if wrapper.As(&inner) && inner != nil {
				hidden, _ := errorsInTree(inner)
				chain = append(chain, hidden...)
			}
		}
	}

	return chain
}

// signaturesOf returns the signatures that are sent with err.
func signaturesOf(err error, chain []error, t *ErrorTable) []errorSignature {
	var signatures []errorSignature
	remainingBytes := maxSignaturesBytes
	add := func(signature errorSignature) {
		size := len(signature.typeName) + len(signature.text)
		if len(signatures) < maxSignatures && len(signature.text) <= maxSignatureText && size <= remainingBytes && !slices.Contains(signatures, signature) {
			signatures = append(signatures, signature)
			remainingBytes -= size
		}
	}

	// System call errors match these sentinels through an Is method, and do not wrap them.
	candidates := append(slices.Clip(chain), fs.ErrNotExist, fs.ErrExist, fs.ErrPermission, errors.ErrUnsupported)
	for _, candidate := range slices.Backward(candidates) {
		if received, ok := candidate.(*receivedError); ok {
			for _, signature := range received.signatures {
				add(signature)
			}
		}

		if len(signatures) == maxSignatures || !needsSignature(candidate, t) || !errors.Is(err, candidate) {
			continue
		}

		if signature, ok := signatureOf(candidate); ok {
			add(signature)
		}
	}

	return signatures
}

// needsSignature reports whether an error could be a sentinel, and is not sent in another way.
func needsSignature(err error, t *ErrorTable) bool {
	if _, ok := err.(*crdt.NoRights); ok || !reflect.ValueOf(err).Comparable() || isFrameworkError(err) {
		return false
	}

	errType := reflect.TypeOf(err)
	if errType.Kind() == reflect.Pointer {
		errType = errType.Elem()
	}
	if errType.PkgPath() == reflect.TypeOf(ID{}).PkgPath() {
		return false
	}

	if declared := tableOf(err); declared != nil && declared.Package == t.Package {
		return false
	}
	return !slices.ContainsFunc(t.Errors, func(e ErrorEntry) bool { return e.sentinel == err })
}

// isFrameworkError reports whether err is a sentinel for which the framework has rules of its own.
func isFrameworkError(err error) bool {
	return err == ErrFenced || slices.Contains(frameworkErrors, err)
}

// signatureOf returns the signature of an error. ok is false if its Error method panics, as that of a nil pointer may.
func signatureOf(err error) (signature errorSignature, ok bool) {
	defer func() { _ = recover() }()
	return errorSignature{reflect.TypeOf(err).String(), err.Error()}, true
}

// tableOf returns the table of the package that declares the type of v, or nil. It also returns nil if the method panics, as
// one that is promoted from a nil pointer does.
func tableOf(v any) *ErrorTable {
	declared, ok := v.(declaredError)
	if !ok {
		return nil
	}

	defer func() { _ = recover() }()
	return declared.GrainErrorTable()
}

// foreignErrorsOf encodes the error structs in err that t does not know, the outermost of each type.
func foreignErrorsOf(err error, chain []error, t *ErrorTable) []foreignError {
	var all []foreignError
	add := func(next foreignError) {
		sameType := func(e foreignError) bool { return e.packagePath == next.packagePath && e.number == next.number }
		if len(all) < maxForeignErrors && len(next.payload) <= maxErrorStruct && !slices.ContainsFunc(all, sameType) {
			all = append(all, next)
		}
	}

	searched := []string{t.Package}
	for _, candidate := range chain {
		if received, ok := candidate.(*receivedError); ok {
			for _, foreign := range received.foreign {
				add(foreign)
			}
		}

		table := tableOf(candidate)
		if table == nil || slices.Contains(searched, table.Package) {
			continue
		}
		searched = append(searched, table.Package)

		for _, entry := range table.Errors {
			if entry.sentinel != nil {
				continue
			}
			if payload, ok := entry.find(err); ok {
				add(foreignError{table.Package, uint64(entry.Number), payload})
			}
		}
	}
	return all
}

// readTransparencyField decodes a field that appendTransparencyFields has written. It ignores other fields, and what exceeds the
// limits.
func (e *receivedError) readTransparencyField(f Field) error {
	switch {
	case f.Number == errSignature && len(e.signatures) < maxSignatures:
		signature, err := DecodeMessage(f, decodeErrorSignature)
		e.signatures = append(e.signatures, signature)
		return err

	case f.Number == errForeign && len(e.foreign) < maxForeignErrors:
		foreign, err := DecodeMessage(f, decodeForeignError)
		if len(foreign.payload) > maxErrorStruct {
			return f.Errorf("an error struct of %d bytes, of %d at most", len(foreign.payload), maxErrorStruct)
		}
		foreign.payload = slices.Clone(foreign.payload)
		e.foreign = append(e.foreign, foreign)
		return err

	case f.Number == errNoRights:
		noRights, err := DecodeMessage(f, decodeNoRights)
		e.causes = append(e.causes, noRights)
		return err

	case f.Number == errInvalid:
		invalid, err := DecodeMessage(f, decodeInvalid)
		e.causes = append(e.causes, invalid)
		return err
	}
	return nil
}

// Is reports whether the sender's error was or wrapped an error with the type and the text of target.
func (e *receivedError) Is(target error) bool {
	if len(e.signatures) == 0 || isFrameworkError(target) {
		return false
	}

	signature, ok := signatureOf(target)
	return ok && slices.Contains(e.signatures, signature)
}

// As decodes the error struct of another package that has the type of target, if the sender's error had one.
func (e *receivedError) As(target any) bool {
	if len(e.foreign) == 0 {
		return false
	}

	destination := reflect.ValueOf(target).Elem()
	sample := reflect.Zero(destination.Type())
	if destination.Kind() == reflect.Pointer {
		sample = reflect.New(destination.Type().Elem())
	}
	table := tableOf(sample.Interface())
	if table == nil {
		return false
	}

	for _, foreign := range e.foreign {
		if foreign.packagePath != table.Package {
			continue
		}

		decoded, err := table.decode(foreign.number, foreign.payload)
		if err == nil && reflect.TypeOf(decoded) == destination.Type() {
			destination.Set(reflect.ValueOf(decoded))
			return true
		}
	}
	return false
}

// signaturesAreIn reports whether cause can be returned in place of e without losing any of e's signatures or foreign errors.
func (e *receivedError) signaturesAreIn(cause error) bool {
	if len(e.foreign) > 0 {
		return false
	}
	if len(e.signatures) == 0 {
		return true
	}

	chain, _ := errorsInTree(cause)
	missing := slices.Clone(e.signatures)
	for _, candidate := range chain[1:] { // cause itself was sent by its number, so an equal signature belongs to another error
		if signature, ok := signatureOf(candidate); ok {
			missing = slices.DeleteFunc(missing, func(m errorSignature) bool { return m == signature })
		}
	}
	return len(missing) == 0
}

// ErrorForOrigin returns the encoded error that the caller of the call that ctx serves is allowed to see. If the caller is an
// untrusted session, the fields that location transparency adds are removed. The grain's silo must do this, because the session's
// silo may run an earlier release, which would pass those fields on.
func ErrorForOrigin(ctx context.Context, encoded []byte) []byte {
	if !OriginOf(ctx).isSessionCall() {
		return encoded
	}

	return withoutTransparencyFields(encoded)
}

// isSessionCall reports whether the reply of the call goes to an untrusted session.
func (o Origin) isSessionCall() bool { return o.Session && o.Direct }

// withoutTransparencyFields removes the fields that appendTransparencyFields writes from an error that this node has encoded, and
// from the causes inside it.
func withoutTransparencyFields(encoded []byte) []byte {
	const callCause = 5 // the field number of the cause in an encoded CallError

	var filtered []byte
	eachRawField(encoded, func(f Field, raw []byte) {
		switch {
		case f.Number == errCallError:
			var call []byte
			eachRawField(f.bytes, func(f Field, raw []byte) {
				if f.Number == callCause {
					raw = appendMessage(nil, callCause, withoutTransparencyFields(f.bytes))
				}
				call = append(call, raw...)
			})

			filtered = appendMessage(filtered, errCallError, call)
		case f.Number < errSignature || f.Number > errInvalid:
			filtered = append(filtered, raw...)
		}
	})

	return filtered
}

// eachRawField calls do with each field of a well-formed message, and with its raw bytes, including the tag.
func eachRawField(message []byte, do func(f Field, raw []byte)) {
	_ = EachField(message, func(f Field) error {
		_, _, size := protowire.ConsumeField(message[f.Offset:])
		do(f, message[f.Offset:f.Offset+size])
		return nil
	})
}
