// Package whole declares the map of package merging without variable.MergeFields.
package whole

import "github.com/martinelli-go/martinelli/grains/variable"

// Task has the first fields of merging.Task.
type Task struct{ Owner, Title string }

// Tasks has a map for each board.
var Tasks = variable.By[string](variable.Map[string, Task]("tasks"))
