package wire

import "context"

// Both types here travel in the context of Engine.Read, and spare work when a reader needs only a part of a variable. With a
// Question, a remote replica sends an answer in place of its whole state. With a Concern, a process runs again only for the
// changes that matter to it.

// Question is what a reader wants to know of a variable. A replica on another silo answers it in place of sending the
// whole state.
type Question struct {
	// Encode returns the question in the encoding of the variable's type, nil if the state has to be read.
	Encode func() []byte
	// Answered is called with a replica's answer. The function that Engine.Read was given is then not called.
	Answered func(answer []byte) error
}

// AnsweringLattice is a Lattice that answers questions about its states.
type AnsweringLattice interface {
	Lattice
	// Answer is false for a question that this build or type does not know. state is only read.
	Answer(state Object, question []byte) (answer []byte, ok bool)
}

// Concern says whether a change of a variable matters to its reader. learned is a state that holds only the change, and must
// not be changed.
type Concern func(learned Object) bool

type concernKey struct{}

// WithConcern returns the context of a read by a process, which is run again for the changes that matter alone.
func WithConcern(ctx context.Context, c Concern) context.Context {
	return context.WithValue(ctx, concernKey{}, c)
}

// ConcernOf returns what ctx's read is concerned with, nil for one to which every change matters.
func ConcernOf(ctx context.Context) Concern {
	c, _ := ctx.Value(concernKey{}).(Concern)
	return c
}

type questionKey struct{}

// WithQuestion returns the context of a read that asks q. Of nil it returns one that reads the state.
func WithQuestion(ctx context.Context, q *Question) context.Context {
	return context.WithValue(ctx, questionKey{}, q)
}

// QuestionOf returns what ctx's read asks, nil for one that reads the state.
func QuestionOf(ctx context.Context) *Question {
	q, _ := ctx.Value(questionKey{}).(*Question)
	return q
}
