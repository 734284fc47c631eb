package link

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// The messages of ServiceAdmin. cluster.Operator sends them to drain or remove a silo, to bootstrap a cluster, and to return a
// removed store's rights to bounded counters (the amounts that it was allowed to take). The replies of backups and dead letters
// use AdminStatus too.

// AdminRequest is an administrator's request to a silo, through ServiceAdmin.
//
//pb:options append=*Append
type AdminRequest struct {
	Op AdminOp `pb:"1,max=AdminReturnRights"`
	// Silo is the store that AdminDrain, AdminRemove or AdminReturnRights concerns.
	Silo view.SiloID `pb:"2,max=maxAdminText"`
	// Force removes a silo even though it is alive.
	Force bool `pb:"3"`
	// Passed reports whether a silo has forwarded the request. It is not forwarded again.
	Passed bool `pb:"4"`
	// Addrs are the addresses of the bootstrap silos. They are set for AdminInit, and optionally for AdminAsk.
	Addrs []string `pb:"5,limit=maxBootstrapSilos,max=maxAdminText"`
}

// AdminOp is what an AdminRequest asks for.
type AdminOp uint8

// The operations.
const (
	AdminAsk          AdminOp = iota + 1 // whether the silo belongs to a cluster yet, and whether it would accept AdminInit
	AdminDrain                           // hand over everything and shut down; sent to that silo
	AdminRemove                          // remove a store permanently; sent to the leader of the membership log
	AdminInit                            // bootstrap a cluster; sent to each bootstrap silo
	AdminReturnRights                    // stop withholding a removed store's rights to bounded counters
)

// AdminReply answers an AdminRequest.
//
//pb:options append=*Append
type AdminReply struct {
	Status AdminStatus `pb:"1,max=AdminList"`
	Detail string      `pb:"2"` // unless the status is AdminOK: what is wrong, and what to do

	// The state of the silo, for AdminAsk and AdminInit: its store, the address by which others know it, the cluster that it has
	// bootstrapped or joined, if any, and whether it is waiting to join a cluster.
	Silo    view.SiloID `pb:"3,max=maxAdminText"`
	Addr    string      `pb:"4,max=maxAdminText"`
	Cluster string      `pb:"5,max=maxAdminText"`
	Waiting bool        `pb:"6"`
}

// AdminStatus is the outcome of an AdminRequest. Unless it is AdminOK, nothing was done.
type AdminStatus uint8

// The statuses.
const (
	AdminOK       AdminStatus = iota + 1 // it is done, or will be
	AdminDenied                          // the caller has not proved to be an administrator
	AdminLater                           // no silo can do it now: retry later
	AdminUnknown                         // there is no such silo
	AdminAlone                           // no other silo could take over the silo's data and work
	AdminLiving                          // the silo is alive, and must be drained first
	AdminMajority                        // a majority of the voters would be missing
	AdminMember                          // the silo is a member of a cluster
	AdminList                            // this silo cannot bootstrap a cluster with that list of addresses
)

// Limits on what an administrator may send.
const (
	// maxBootstrapSilos is the maximum number of bootstrap silos in a request.
	maxBootstrapSilos = 64
	maxAdminText      = 1 << 8 // bytes of an address or an id
)

// DecodeAdminRequest decodes a request from an untrusted sender. It accepts only the exact encoding that Append produces.
func DecodeAdminRequest(b []byte) (*AdminRequest, error) {
	r := &AdminRequest{}
	if err := consumeAdminRequest(b, r); err != nil || r.Op == 0 || !bytes.Equal(b, r.Append(nil)) {
		return nil, cmp.Or(err, errNotCanonical)
	}
	return r, nil
}

// DecodeAdminReply decodes a reply from an untrusted sender. It accepts only the exact encoding that Append produces.
func DecodeAdminReply(b []byte) (*AdminReply, error) {
	r := &AdminReply{}
	if err := consumeAdminReply(b, r); err != nil || r.Status == 0 || !bytes.Equal(b, r.Append(nil)) {
		return nil, cmp.Or(err, errNotCanonical)
	}
	return r, nil
}

var errNotCanonical = errors.New("not in its canonical form: a field is missing, unknown to this version, there twice or out of order")
