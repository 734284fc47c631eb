package records

import "time"

// MostOfAccounts is the maximum number of keys in one step of erasing deleted accounts.
const MostOfAccounts = 2048

// MostDeletedAccounts is the maximum number of accounts in one reply.
const MostDeletedAccounts = 100

// AccountsOrder is a request for the deleted accounts that are waiting to be erased.
type AccountsOrder struct {
	// Principal selects one account.
	Principal string `json:"principal,omitempty"`
	// Delete first deletes the selected account, and starts the next batch of erasures without delay.
	Delete bool `json:"delete,omitempty"`
}

// DeletedAccounts mirrors cluster.DeletedAccounts, which documents the fields.
type DeletedAccounts struct {
	Count       int              `json:"count"`
	Accounts    []DeletedAccount `json:"accounts"`
	Unconfirmed []string         `json:"unconfirmed,omitempty"`
}

// DeletedAccount mirrors cluster.DeletedAccount, which documents the fields.
type DeletedAccount struct {
	Principal string    `json:"principal"`
	Deleted   time.Time `json:"deleted"`
	Due       time.Time `json:"due,omitzero"`
	Urgent    bool      `json:"urgent,omitempty"`
	Obstacle  string    `json:"obstacle,omitempty"`
}

// WaitsFor returns a short explanation of why the account has not been erased yet.
func (a DeletedAccount) WaitsFor() string {
	switch {
	case a.Obstacle != "":
		return a.Obstacle
	case a.Due.After(time.Now()):
		return "the next batch, at " + a.Due.UTC().Format(time.RFC3339)
	}

	return "the running batch"
}
