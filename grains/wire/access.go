package wire

// Access is a call or a write that a client or a device asks for, as rules and hooks see it; see grains.Call. A write has a
// Variable. A Grain without a Method is a change of that grain in the client's own atomic block.
type Access struct {
	Principal string
	Grain     ID
	Method    string
	Variable  ID
}

func (a Access) String() string {
	who := "somebody"
	if a.Principal != "" {
		who = a.Principal
	}

	switch {
	case !a.Variable.IsZero():
		return who + " writing " + a.Variable.String()
	case a.Method == "":
		return who + " changing " + a.Grain.String() + " in an atomic block of its own"
	}

	return who + " calling " + a.Grain.String() + "." + a.Method
}

// Reading is a read that a client or a device asks for, as rules and hooks see it; see grains.Reading. It is of a View, of
// the Keys of a family, or else of one Variable.
type Reading struct {
	Principal string
	Variable  ID
	Keys      bool
	View      string
}

func (r Reading) String() string {
	who := "somebody"
	if r.Principal != "" {
		who = r.Principal
	}

	switch {
	case r.View != "":
		return who + " following " + r.View
	case r.Keys:
		return who + " listing the keys of " + r.Variable.Kind()
	}

	return who + " reading " + r.Variable.String()
}
