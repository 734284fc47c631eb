package view

// Stay tells a [Keeper], the membership state machine of one silo, whether its silo must remain a member after [Stop], when it
// has released its slots. A silo stays until it has handed its variables over.
type Stay struct{ Staying bool }

func (Stay) input() {}
