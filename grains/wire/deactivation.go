package wire

// DeactivationReason describes why an activation ends. Applications know it as grains.DeactivationReason.
type DeactivationReason string

// The reasons for which a grain's lifecycle methods HandOver and OnDeactivate are called. Package grains documents them.
const (
	DeactivatedIdle           DeactivationReason = "idle"
	DeactivatedMemoryPressure DeactivationReason = "memory pressure"
	DeactivatedOnRequest      DeactivationReason = "requested"
	DeactivatedMoved          DeactivationReason = "moved"
	DeactivatedShutdown       DeactivationReason = "shutdown"
	DeactivatedStateExpired   DeactivationReason = "state expired"
	DeactivatedStateChanged   DeactivationReason = "state changed"
)

// DeactivationKey is the key of the DeactivationReason in the context of HandOver and OnDeactivate.
type DeactivationKey struct{}
