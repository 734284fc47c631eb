// Package later is a later build of package merging. It has added Notes, renamed Title, and dropped all fields after Done.
package later

import "github.com/martinelli-go/martinelli/grains/variable"

//grain:dropped field Task.Due
//grain:dropped field Task.Points
//grain:dropped field Task.Tags
//grain:dropped field Task.Place
//grain:dropped field Task.Hours
//grain:dropped field Task.Labels

// Task is merging.Task.
type Task struct {
	Notes string
	Owner string
	//grain:was Title
	Name string
	Done bool
}

// Slot has gained Hour.
type Slot struct {
	Day  string
	Hour int
}

// The variables.
var (
	Tasks = variable.By[string](variable.Map[string, Task]("tasks", variable.MergeFields))
	Slots = variable.Map[Slot, Task]("slots", variable.MergeFields)
)
