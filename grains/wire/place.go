package wire

import "context"

// Applications pass a Place or a Caller to specify where a grain or a variable is used from. Both interfaces have only unexported
// methods, so they hide the underlying Engine from applications. The framework's packages get the Engine with Of.

// Place is anything that holds variables: a client, a silo, a grain, the turn of a process, or an edge node. It is sealed: only
// types that embed AtPlace or AtCaller implement it.
type Place interface{ place() Engine }

// Caller is a Place from which grains can be called and transactions started. Its second method has a long name because the
// compiler prints that name for a Place that is not a Caller, where the name serves as the explanation.
type Caller interface {
	Place
	grainsAndAtomicBlocksNeedANodeThatIsOnline()
}

// AtPlace is embedded by types that implement Place.
type AtPlace struct{ engine Engine }

// NewPlace returns a Place on e.
func NewPlace(e Engine) AtPlace { return AtPlace{e} }

func (p AtPlace) place() Engine { return p.engine }

type atPlace = AtPlace

// AtCaller is embedded by types that implement Caller.
type AtCaller struct{ atPlace }

// NewCaller returns a Caller on e.
func NewCaller(e Engine) AtCaller { return AtCaller{AtPlace{e}} }

func (AtCaller) grainsAndAtomicBlocksNeedANodeThatIsOnline() {}

// Of returns the engine of p. If p was not created by a silo, a client or a node, the engine refuses every request.
func Of(p Place) Engine {
	if e := p.place(); e != nil {
		return e
	}
	return unboundEngine{}
}

// Unbound reports whether e belongs to a place that no silo, client or node has created.
func Unbound(e Engine) bool {
	_, ok := e.(unboundEngine)
	return ok
}

// unboundEngine is the engine of the zero Place, such as a grain's struct that a test has created by hand.
type unboundEngine struct{}

func (unboundEngine) Call(context.Context, ID, Invocation) error        { return ErrUnbound }
func (unboundEngine) Mutate(context.Context, ID, []byte) error          { return ErrUnbound }
func (unboundEngine) Read(context.Context, ID, func(Object)) error      { return ErrUnbound }
func (unboundEngine) Keys(context.Context, string) ([]string, error)    { return nil, ErrUnbound }
func (unboundEngine) Follow(context.Context, string) (Followed, error)  { return nil, ErrUnbound }
func (unboundEngine) Atomic(context.Context, Closure) error             { return ErrUnbound }
func (unboundEngine) Outcome(context.Context, BlockID) (Outcome, error) { return 0, ErrUnbound }
func (unboundEngine) Hosted(string) (Kind, bool)                        { return Kind{}, false }
