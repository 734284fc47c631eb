package records

import "time"

// MostOfAccounts bounds the keys of a step by which a silo erases deleted accounts.
const MostOfAccounts = 2048

// MostDeletedAccounts bounds the accounts of one reply.
const MostDeletedAccounts = 100

// AccountsOrder asks for the deleted accounts that await their erasure.
type AccountsOrder struct {
	// Principal selects one account.
	Principal string `json:"principal,omitempty"`
	// Delete first deletes that account, and has the next batch begin without delay.
	Delete bool `json:"delete,omitempty"`
}

// DeletedAccounts is cluster.DeletedAccounts, which describes the fields.
type DeletedAccounts struct {
	Count       int              `json:"count"`
	Accounts    []DeletedAccount `json:"accounts"`
	Unconfirmed []string         `json:"unconfirmed,omitempty"`
}

// DeletedAccount is cluster.DeletedAccount, which describes the fields.
type DeletedAccount struct {
	Principal string    `json:"principal"`
	Deleted   time.Time `json:"deleted"`
	Due       time.Time `json:"due,omitzero"`
	Urgent    bool      `json:"urgent,omitempty"`
	Obstacle  string    `json:"obstacle,omitempty"`
}

// WaitsFor says in a few words why the account is not erased yet.
func (a DeletedAccount) WaitsFor() string {
	switch {
	case a.Obstacle != "":
		return a.Obstacle
	case a.Due.After(time.Now()):
		return "the next batch, at " + a.Due.UTC().Format(time.RFC3339)
	}

	return "the running batch"
}
