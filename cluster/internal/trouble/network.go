package trouble

import "strings"

// AreaNetwork is the [Trouble.Area] of warnings about a silo that gets no answers from another silo.
const AreaNetwork = "network"

// ElectionName is the Name of the warning about a ledger that elects no leader.
const ElectionName = "election"

// CertificateName is the Name of the warning about a certificate that expires, or cannot be read.
const CertificateName = "certificate"

const linkSeparator = " to "

// LinkName returns the Name of a warning in AreaNetwork. from is the address of the reporting silo, and to is the address of the
// silo that does not answer.
func LinkName(from, to string) string { return from + linkSeparator + to }

// Unreached returns the address of the silo that does not answer, for a warning in AreaNetwork.
func (t Trouble) Unreached() string {
	_, to, _ := strings.Cut(t.Name, linkSeparator)
	return to
}
