package silo

// StepDownInMembership lets the tests outside of this package move the leadership of the membership log alone.
func StepDownInMembership(s *Silo) error {
	return serverOf(s).serving.Load().ledgers.MembershipLog.StepDown()
}
