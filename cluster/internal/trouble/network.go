package trouble

import "strings"

// AreaNetwork is the area of a silo that gets no answers from another silo.
const AreaNetwork = "network"

// ElectionName is the Name of the trouble of a ledger that elects no leader.
const ElectionName = "election"

// CertificateName is the Name of the trouble of a certificate that expires, or cannot be read.
const CertificateName = "certificate"

const linkSeparator = " to "

// LinkName is the Name of a trouble of AreaNetwork, which the silo at the address from reports about the one at to.
func LinkName(from, to string) string { return from + linkSeparator + to }

// Unreached returns the address of the silo that does not answer, in a trouble of AreaNetwork.
func (t Trouble) Unreached() string {
	_, to, _ := strings.Cut(t.Name, linkSeparator)
	return to
}
