package edges

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/gateway"
)

// The signed URLs of files (addresses, in the exported names of package api) depend on the same records as tickets, the
// credentials by which peers trust each other: the cluster's key, and the ticket epoch of each principal, a random value that
// each revocation replaces. So whatever invalidates a principal's tickets also invalidates its URLs, even in a linked region.

// Addresses implements api.Secrets.
type Addresses struct{ *Edges }

// Key returns the key that signs URLs. A restored cluster has a different id, and so a different key, because its ticket epochs
// may be older than a revocation.
func (a Addresses) Key(ctx context.Context) ([]byte, error) {
	key, err := a.PeerKey(ctx)
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, key, nil, "martinelli-addresses/"+a.Self.Store.Cluster(), sha256.Size)
}

// Epoch returns the current ticket epoch of a principal.
func (a Addresses) Epoch(ctx context.Context, principal string) ([]byte, error) {
	return a.ticketEpoch(ctx, principal)
}

// OnRevoke calls end when the sessions or the epoch of a principal end, until stop is called. isCertain is false if the silo
// cannot tell whether it has missed such a revocation.
func (a Addresses) OnRevoke(principal string, end func(isCertain bool)) (stop func()) {
	t := &revocableRequest{gateway.HashOf(principal), end}
	a.revocableRequests.running.Store(t, nil)
	return func() { a.revocableRequests.running.Delete(t) }
}

// revocableRequests are the running requests of the dashboard's users, and downloads by signed URL. Revoke ends sessions before
// it changes the ticket epoch, so a download that begins between these steps has a new session and a valid URL. The command that
// follows the change of the epoch ends such a download.
type revocableRequests struct{ running sync.Map }

type revocableRequest struct {
	principal uint64 // its gateway.HashOf
	end       func(isCertain bool)
}

func (all *revocableRequests) end(principals map[uint64]bool) {
	for key := range all.running.Range {
		if t := key.(*revocableRequest); principals[t.principal] {
			t.end(true)
		}
	}
}

// interrupt ends the requests of all principals, because any of them may have been revoked.
func (all *revocableRequests) interrupt() {
	for key := range all.running.Range {
		key.(*revocableRequest).end(false)
	}
}
