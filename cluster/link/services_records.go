package link

import "github.com/martinelli-go/martinelli/actor"

// ServiceRecords gives an administrator stored values, and replaces them. Package cluster/internal/records has its messages.
const ServiceRecords = actor.OnBulk | 54
