package app

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Alarms has one set per operation. So no later change makes up for an action that its trigger has missed.
var Alarms = variable.By[int64](variable.Set[int64]("alarms"))

// AlarmTrigger is the name of that trigger.
const AlarmTrigger = "report-alarm"

var reportAlarm = dataflow.TriggerEach(AlarmTrigger, Alarms, func(ctx context.Context, c grains.Caller, id int64) error {
	raised, err := Alarms.At(c, id).Contains(ctx, id)
	if err != nil || !raised {
		return err
	}

	return perform(ctx, id, "", &AlarmTried, &AlarmReported)
})
