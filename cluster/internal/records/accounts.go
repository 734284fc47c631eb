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

// DeletedAccounts lists the deleted accounts that are not erased yet. Count is their total, Accounts has the oldest, and
// Unconfirmed names the linked regions that have yet to confirm an erasure.
type DeletedAccounts struct {
	Count       int              `json:"count"`
	Accounts    []DeletedAccount `json:"accounts"`
	Unconfirmed []string         `json:"unconfirmed,omitempty"`
}

// DeletedAccount is an account that awaits its erasure. Due is the earliest time of its batch, Urgent means that an administrator
// is waiting for it, and Obstacle is the error of the last attempt.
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
