package edges

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// The dashboard refuses a sign-in of the application's staff that is older than the person's last revocation. It finds that time
// in the principal's ticket epoch: the secret from which the credentials of its peers (tickets) are derived. Every revocation
// replaces that epoch, including a revocation from a linked region. Tickets and earlier releases treat an epoch as opaque bytes.

// nextEpoch returns random text, a space, and the time in seconds since 1970. That time never decreases.
func nextEpoch(previous []byte) []byte {
	return fmt.Appendf(nil, "%s %d", rand.Text(), laterOf(time.Now(), timeOfEpoch(previous)).Unix())
}

// timeOfEpoch returns the zero time if there is no epoch, or if an earlier release has written it.
func timeOfEpoch(epoch []byte) time.Time {
	_, text, _ := bytes.Cut(epoch, []byte(" "))
	seconds, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return time.Time{}
	}

	return time.Unix(seconds, 0)
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// epochRecordsOf returns the record of a principal, and the record that applies to all principals.
func epochRecordsOf(principal string) []commit.StateKey {
	return []commit.StateKey{epochRecord(principal), epochRecordOf(revocation{}.Epoch)}
}

// RevokedAt implements staff.Revocations.
func (a Addresses) RevokedAt(ctx context.Context, principal string) (revoked time.Time, _ error) {
	// Once the cluster has a peer key, silos store epochs even if they lack the setting for staff.
	if _, err := a.PeerKey(ctx); err != nil {
		return revoked, err
	}

	for _, record := range epochRecordsOf(principal) {
		_, epoch, err := a.Hosts.Blocks.Load(ctx, record)
		if err != nil {
			return revoked, err
		}
		revoked = laterOf(revoked, timeOfEpoch(epoch))
	}
	return revoked, nil
}

// LastKnownRevocation implements staff.Revocations.
func (a Addresses) LastKnownRevocation(principal string) (revoked time.Time) {
	for _, record := range epochRecordsOf(principal) {
		_, epoch, _ := a.Ledger.Get(record)
		revoked = laterOf(revoked, timeOfEpoch(epoch))
	}
	return revoked
}
