package session

// Service identifies the handler that a message is for. The numbers are part of the wire format: never reuse one for another
// service.
type Service uint8

// The services. An observer is a callback that grains can call. A ticket is the secret with which the devices of one principal
// authenticate each other.
const (
	ServiceToken     Service = 1  // the silo asks for the client's current token
	ServiceCalls     Service = 2  // calls of grains
	ServiceVariables Service = 3  // operations and reads of variables
	ServiceLedger    Service = 4  // ids of calls and transactions, and their outcomes
	ServiceAtomic    Service = 5  // a client asks the silo to coordinate a transaction
	ServiceRun       Service = 6  // the silo asks the client to run the function of that transaction
	ServiceObservers Service = 7  // calls of the client's observers
	ServiceLeaving   Service = 8  // the silo is shutting down, and asks the client to finish what it has begun
	ServicePast      Service = 12 // a client asks for the current point in the cluster's history, for its next Hello.Seen

	ServiceSync        Service = 16 // the variables that a device holds, and the changes that it pushes
	ServiceViews       Service = 17 // requests to follow views
	ServiceViewChanges Service = 18 // changes of followed views
	ServiceTicket      Service = 19 // tickets that nodes present to their peers, and notices that tickets were revoked
	ServiceSignal      Service = 20 // WebRTC offers and answers between peers
	ServiceFriends     Service = 24 // signed permissions, snapshots and changes, for sharing among different principals' devices
)

// Class is the priority of a message. An answer has the class of its request.
type Class uint8

// The classes, from the most urgent to the least.
const (
	Control Class = iota
	Calls
	Changes
	Bulk

	numClasses = 4
)
