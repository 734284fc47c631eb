package wire

import "context"

// Both types here are passed in the context of Engine.Read, and save work when a reader needs only a part of a variable. A
// Question is a partial read, whose result a remote replica sends in place of its whole state. A Concern is a change filter, with
// which a process runs again only for the changes that matter to it.

// Question is a partial read of a variable. A replica on another silo answers it instead of sending the whole state.
type Question struct {
	// Encode returns the request in the encoding of the variable's type, or nil if the state has to be read.
	Encode func() []byte
	// Answered is called with a replica's answer. The function that Engine.Read was given is then not called.
	Answered func(answer []byte) error
}

// AnsweringLattice is a Lattice that answers partial reads ([Question]) of its states.
type AnsweringLattice interface {
	Lattice
	// Answer returns false for a partial read that this build or type does not know. It does not modify state.
	Answer(state Object, question []byte) (answer []byte, ok bool)
}

// Concern reports whether a change of a variable matters to its reader. change is a state that holds only that change, and must
// not be modified.
type Concern func(change Object) bool

type concernKey struct{}

// WithConcern returns the context for a read by a process. The process then runs again only for the changes that c accepts.
func WithConcern(ctx context.Context, c Concern) context.Context {
	return context.WithValue(ctx, concernKey{}, c)
}

// ConcernOf returns the Concern of the read that ctx belongs to, or nil if every change matters.
func ConcernOf(ctx context.Context) Concern {
	c, _ := ctx.Value(concernKey{}).(Concern)
	return c
}

type questionKey struct{}

// WithQuestion returns the context for the partial read q. If q is nil, the read fetches the state.
func WithQuestion(ctx context.Context, q *Question) context.Context {
	return context.WithValue(ctx, questionKey{}, q)
}

// QuestionOf returns the Question of the read that ctx belongs to, or nil if the read fetches the state.
func QuestionOf(ctx context.Context) *Question {
	q, _ := ctx.Value(questionKey{}).(*Question)
	return q
}
