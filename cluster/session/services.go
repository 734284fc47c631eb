package session

// Service says which handler a message is for. The numbers travel: never give one to another service.
type Service uint8

// The services.
const (
	ServiceToken     Service = 1  // the silo asks for the client's present token
	ServiceCalls     Service = 2  // calls of grains
	ServiceVariables Service = 3  // operations and reads of variables
	ServiceLedger    Service = 4  // ids of calls and blocks, and their outcomes
	ServiceAtomic    Service = 5  // a client asks the silo to coordinate an atomic block
	ServiceRun       Service = 6  // the silo asks the client to run the function of that block
	ServiceObservers Service = 7  // calls of the client's observers
	ServiceLeaving   Service = 8  // the silo stops, and asks the client to finish what it has begun
	ServicePast      Service = 12 // a client asks how far the cluster has come

	ServiceSync        Service = 16 // held variables and hand-ins
	ServiceViews       Service = 17 // requests to follow views
	ServiceViewChanges Service = 18 // changes of followed views
	ServiceTicket      Service = 19 // tickets that nodes show to their peers, and that they have ended
	ServiceSignal      Service = 20 // offers and answers between peers
	ServiceFriends     Service = 24 // grants, statements and signed changes, with silos and between devices
)

// Class is the priority of a message. An answer has the class of its request.
type Class uint8

// The classes, from the most urgent to the least.
const (
	Control Class = iota
	Calls
	Changes
	Bulk

	classes = 4
)
