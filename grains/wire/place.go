package wire

import "context"

// Applications pass a Place or a Caller to say where a grain or a variable is used from. Both interfaces have only
// unexported methods, so they show applications nothing of the Engine behind them. The framework's packages get that with
// Of.

// Place is anything that holds variables: a client, a silo, a grain, the turn of a process, an edge
// node. It is sealed: only what embeds AtPlace or AtCaller is one.
type Place interface{ place() Engine }

// Caller is a Place from which grains can be called and atomic blocks begun. The long name of its second
// method is what a compiler prints for a Place that is none.
type Caller interface {
	Place
	grainsAndAtomicBlocksNeedANodeThatIsOnline()
}

// AtPlace is embedded by what implements Place.
type AtPlace struct{ engine Engine }

// NewPlace returns a Place on e.
func NewPlace(e Engine) AtPlace { return AtPlace{e} }

func (p AtPlace) place() Engine { return p.engine }

type atPlace = AtPlace

// AtCaller is embedded by what implements Caller.
type AtCaller struct{ atPlace }

// NewCaller returns a Caller on e.
func NewCaller(e Engine) AtCaller { return AtCaller{AtPlace{e}} }

func (AtCaller) grainsAndAtomicBlocksNeedANodeThatIsOnline() {}

// Of returns the engine of p. One that no silo, client or node made has an engine that refuses everything.
func Of(p Place) Engine {
	if e := p.place(); e != nil {
		return e
	}
	return unboundEngine{}
}

// Unbound says whether no silo, client or node has made the place of an engine.
func Unbound(e Engine) bool {
	_, is := e.(unboundEngine)
	return is
}

// unboundEngine is the engine of the zero Place: of a grain's struct that was made by hand, in a test say.
type unboundEngine struct{}

func (unboundEngine) Call(context.Context, ID, Invocation) error        { return ErrUnbound }
func (unboundEngine) Mutate(context.Context, ID, []byte) error          { return ErrUnbound }
func (unboundEngine) Read(context.Context, ID, func(Object)) error      { return ErrUnbound }
func (unboundEngine) Keys(context.Context, string) ([]string, error)    { return nil, ErrUnbound }
func (unboundEngine) Follow(context.Context, string) (Followed, error)  { return nil, ErrUnbound }
func (unboundEngine) Atomic(context.Context, Closure) error             { return ErrUnbound }
func (unboundEngine) Outcome(context.Context, BlockID) (Outcome, error) { return 0, ErrUnbound }
func (unboundEngine) Hosted(string) (Kind, bool)                        { return Kind{}, false }
