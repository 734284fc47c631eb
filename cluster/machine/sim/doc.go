// Package sim runs many nodes of a protocol in one process, in virtual time and from a seed.
//
// A test defines each node by a Boot function, which creates the node's handler at its first start and at each restart.
// The test then drives the simulation by advancing virtual time:
//
//	sim.Run(t, 200, sim.Config[msg]{Loss: 0.1}, func(t *testing.T, s *sim.Sim[msg]) {
//		for id := machine.NodeID(1); id <= 3; id++ {
//			s.AddNode(id, func(env *sim.Env[msg]) sim.Handler[msg] { return newNode(env) })
//		}
//		s.Disturb(10*time.Second, sim.Faults{Partition: time.Second, Crash: 2 * time.Second})
//		s.RunFor(10 * time.Second)
//		s.Calm()
//		require.True(t, s.RunUntil(equal, time.Minute), "replicas differ")
//	})
//
// Everything happens on the goroutine that runs the test. The same seed and the same test give the same run, event for event, as
// long as the nodes draw randomness from Env.Rand only, read time from Env.Now only, and never let the iteration order of a Go
// map decide the order of their actions.
//
// Links lose, duplicate and delay (and so reorder) messages, and can be cut in one or both directions. Nodes can crash,
// with or without losing their disk, and restart as a new incarnation. They can also pause, which delays all their
// events without their noticing. Data that a node has appended to its Disk survives a crash once the write has been
// acknowledged. Writes in progress survive partially, as they do on a real disk.
//
// Record keeps the history of a run and drops chosen messages; package omit searches with it.
//
// A run that fails prints its seed and its last events. SIM_SEED=n runs that seed alone; SIM_SEEDS=n sets
// how many seeds each Run tries.
package sim

// For maintainers: everything that happens is an event in Sim.events, a heap that is ordered by time and then by insertion
// (queue.go). Sim.schedule adds an event. Sim.Step pops the first event, advances Sim.now to its time, and runs it (sim.go). An
// event is one of:
//
//   - a message (event.isMessage). It is addressed to a node, and reaches whichever incarnation is up when it arrives;
//   - a timer or a completed write. It belongs to one incarnation of a node, and is dropped if that incarnation has ended;
//   - a function of the test, which has no node.
//
// The events of a paused node wait in node.deferred. Sim.order lists the nodes in the order in which they were added. Code that
// draws random numbers or schedules events iterates over that list, and not over a map. Sim.history is nil unless the run is
// recorded (history.go). Sim.counts and Sim.trace only observe the run (count.go).
