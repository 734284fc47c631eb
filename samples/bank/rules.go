package bank

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/grains/rules"
)

// Teller is the common name in the certificates of the bank's own programs.
const Teller = "teller"

// Rules says what clients and devices may do. A customer's principal is the number of their account. Customers do not call
// Deposit: a teller calls it after receiving the money.
func Rules() []rules.Rule {
	return []rules.Rule{
		rules.Admin(teller),
		rules.Call(GetAccount, Account.Statement, rules.Owner),
		rules.Call(GetAccount, Account.Rename, rules.Owner),
		rules.Call(GetAccount, Account.Pay, rules.Owner),
		rules.CallWith(GetStandingOrder, StandingOrder.Set, ownOrder, fromOwnAccount),
		rules.Call(GetStandingOrder, StandingOrder.Pay, ownOrder), // also covers the order's reminder
	}
}

// teller reports whether a request comes from a teller. A session is never a teller, whatever name it has signed in with. Silos
// without certificates have only local clients, which have no name.
func teller(_ context.Context, r rules.Request[rules.Single]) (bool, error) {
	return !r.Session && (r.Principal == Teller || r.Principal == ""), nil
}

// ownOrder restricts customers to orders under their own name: ada may use "ada/rent", for example.
func ownOrder(_ context.Context, r rules.Request[string]) (bool, error) {
	owner, _, named := strings.Cut(r.Key, "/")
	return named && owner != "" && owner == r.Principal, nil
}

// fromOwnAccount is needed because no rule is checked when the order pays, since the grain makes that call itself.
func fromOwnAccount(_ context.Context, r rules.Request[string], o Order) (bool, error) {
	return o.From == r.Principal, nil
}
