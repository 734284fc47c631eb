package wire

// Access is a call or a write that a client or a device requests, as rules and authorization hooks see it; see grains.Call. For a
// write, Variable is set. If Grain is set without a Method, the client changes that grain in a transaction that the client itself
// has begun.
type Access struct {
	Principal string
	Grain     ID
	Method    string
	Variable  ID
}

func (a Access) String() string {
	subject := "somebody"
	if a.Principal != "" {
		subject = a.Principal
	}

	switch {
	case !a.Variable.IsZero():
		return subject + " writing " + a.Variable.String()
	case a.Method == "":
		return subject + " changing " + a.Grain.String() + " in a transaction of its own"
	}

	return subject + " calling " + a.Grain.String() + "." + a.Method
}

// Reading is a read that a client or a device requests, as rules and hooks see it; see grains.Reading. It reads a View, the Keys
// of a family, or else one Variable.
type Reading struct {
	Principal string
	Variable  ID
	Keys      bool
	View      string
}

func (r Reading) String() string {
	subject := "somebody"
	if r.Principal != "" {
		subject = r.Principal
	}

	switch {
	case r.View != "":
		return subject + " following " + r.View
	case r.Keys:
		return subject + " listing the keys of " + r.Variable.Kind()
	}

	return subject + " reading " + r.Variable.String()
}
