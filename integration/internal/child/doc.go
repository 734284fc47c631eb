// Package child launches the processes of benchmarks and tests: the program itself in another role, the silos of a
// cluster, and tools, which run to their end ([Run]) or keep running ([StartTool]). A [Process] is the parent's view of a
// child, and a [Parent] the child's view.
//
// A role is a function that a program runs in place of its usual work, when its arguments are [Serve] and the role's name.
// Parent and child exchange lines over the child's standard input and output. The child's first line says that it is ready,
// and the end of its input tells it to stop.
package child
