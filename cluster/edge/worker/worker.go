package worker

import (
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config describes the application that a worker runs. The page supplies all other settings.
type Config struct {
	// Grains are as in edge.Config.
	Grains []grains.Kind
	// Schemas are the results of GrainSchema in each package of Grains.
	Schemas []*Schema
	// Types are the types of the variables. Each makes the program larger. A page reads other variables from a silo.
	Types []Type
	// Friends is as in edge.Config. It requires a build without the tag martinelli_worker.
	Friends *edge.Friends
}

// Schema is what a generated GrainSchema points to. Only grainc fills it.
//
//	Package    string                 // the import path
//	Kinds      []KindSchema           // the package's kinds
//	Interfaces []InterfaceSchema      // its interfaces of grains and observers
//	Errors     []FieldSchema          // its errors that keep their identity
//	Imports    []*Schema              // the packages whose interfaces it implements or names
//	Types      map[string]TypeSchema  // the types that these name
//	Messages   map[string]MessageJSON // the JSON of its protobuf messages
type Schema = wire.Schema

// Type is a type of variables that a worker can read and write as JSON.
type Type struct {
	name string
	// adapter converts variables of this type to and from JSON. It is a front.Shape. If the field were declared as one, each
	// compilation of a worker's main would instantiate the generic CRDTs that it refers to, which takes most of a second.
	adapter any
}

func newType(name string, adapter front.Shape) Type { return Type{name, adapter} }

// Set is the type of variable.Set.
func Set() Type { return newType("Set", front.Set) }

// RWSet is the type of variable.RWSet.
func RWSet() Type { return newType("RWSet", front.RWSet) }

// GSet is the type of variable.GSet.
func GSet() Type { return newType("GSet", front.GSet) }

// Map is the type of variable.Map.
func Map() Type { return newType("Map", front.Map) }

// MergingMap is the type of a variable.Map with the option variable.MergeFields.
func MergingMap() Type { return newType("MergingMap", front.MergingMap) }

// Counter is the type of variable.Counter.
func Counter() Type { return newType("Counter", front.Counter) }

// GCounter is the type of variable.GCounter.
func GCounter() Type { return newType("GCounter", front.GCounter) }

// BoundedCounter is the type of variable.BoundedCounter.
func BoundedCounter() Type { return newType("BoundedCounter", front.BoundedCounter) }

// Register is the type of variable.Register.
func Register() Type { return newType("Register", front.Register) }

// MVRegister is the type of variable.MVRegister.
func MVRegister() Type { return newType("MVRegister", front.MVRegister) }

// EWFlag is the type of variable.EWFlag.
func EWFlag() Type { return newType("EWFlag", front.EWFlag) }

// DWFlag is the type of variable.DWFlag.
func DWFlag() Type { return newType("DWFlag", front.DWFlag) }

// Text is the type of variable.Text.
func Text() Type { return newType("Text", front.Text) }

// List is the type of variable.List.
func List() Type { return newType("List", front.List) }

// MovableList is the type of variable.MovableList.
func MovableList() Type { return newType("MovableList", front.MovableList) }
