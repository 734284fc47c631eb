// Package validate checks the manifest for Kubernetes. It is a module of its own, so that nobody who uses Martinelli gets
// the modules of Kubernetes.
package validate

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/VictoriaMetrics/metricsql"
	"github.com/stretchr/testify/require"
	apps "k8s.io/api/apps/v1"
	autoscaling "k8s.io/api/autoscaling/v2"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/yaml"
	_ "k8s.io/client-go/pkg/version" // its module has the published schema
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"
	strict "sigs.k8s.io/yaml"
)

// manifest is what kubernetes.yaml holds.
type manifest struct {
	services map[string]*core.Service
	budget   *policy.PodDisruptionBudget
	silos    *apps.StatefulSet
	guard    *apps.Deployment
}

// read checks that every document has only fields that Kubernetes knows, all that it requires, and values that it takes.
func read(t *testing.T) manifest {
	t.Helper()

	text, err := os.ReadFile("../kubernetes.yaml")
	require.NoError(t, err)
	m := manifest{services: map[string]*core.Service{}, budget: &policy.PodDisruptionBudget{}, silos: &apps.StatefulSet{}, guard: &apps.Deployment{}}
	for documents := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text))); ; {
		one, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return m
		}

		require.NoError(t, err)
		var is meta.TypeMeta
		require.NoError(t, strict.Unmarshal(one, &is))

		var into any
		switch is.APIVersion + " " + is.Kind {
		case "v1 Service":
			into = &core.Service{}
			againstSchema(t, "api__v1", "io.k8s.api.core.v1.Service", one)
		case "apps/v1 StatefulSet":
			into = m.silos
			againstSchema(t, "apis__apps__v1", "io.k8s.api.apps.v1.StatefulSet", one)
		case "apps/v1 Deployment":
			into = m.guard
			againstSchema(t, "apis__apps__v1", "io.k8s.api.apps.v1.Deployment", one)
		case "policy/v1 PodDisruptionBudget": // the module has no schema of this group
			into = m.budget
		default:
			t.Fatalf("%+v is not expected: say here by what it is checked", is)
		}

		require.NoError(t, strict.UnmarshalStrict(one, into), "%s", is.Kind)
		if s, ok := into.(*core.Service); ok {
			m.services[s.Name] = s
		}
	}
}

// Prometheus takes the queries of the dashboard.
func TestQueriesOfTheDashboard(t *testing.T) {
	text, err := os.ReadFile("../grafana.json")
	require.NoError(t, err)
	var board struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	require.NoError(t, json.Unmarshal(text, &board))

	for _, p := range board.Panels {
		for _, q := range p.Targets {
			_, err := metricsql.Parse(strings.ReplaceAll(q.Expr, "$__rate_interval", "1m"))
			require.NoError(t, err, q.Expr)
		}
	}
}

// Prometheus takes the alerts.
func TestAlerts(t *testing.T) {
	text, err := os.ReadFile("../alerts.yaml")
	require.NoError(t, err)

	var file struct {
		Groups []struct {
			Name  string
			Rules []struct {
				Alert, Expr, For    string
				Labels, Annotations map[string]string
			}
		}
	}
	require.NoError(t, strict.UnmarshalStrict(text, &file))
	require.NotEmpty(t, file.Groups)

	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			_, err := metricsql.Parse(rule.Expr)
			require.NoError(t, err, rule.Alert)
			require.NotEmpty(t, rule.Annotations["summary"], rule.Alert)
		}
	}
}

func TestManifest(t *testing.T) {
	m := read(t)
	set, pod := m.silos.Spec, m.silos.Spec.Template.Spec
	require.NotZero(t, m.budget.Spec.MaxUnavailable.IntValue())
	chosen := labels.Set(set.Template.Labels)
	selectors := []*meta.LabelSelector{set.Selector, m.budget.Spec.Selector}
	var spreadOver []string
	for _, spread := range pod.TopologySpreadConstraints {
		selectors, spreadOver = append(selectors, spread.LabelSelector), append(spreadOver, spread.TopologyKey)
	}
	require.Equal(t, []string{core.LabelTopologyZone, core.LabelHostname}, spreadOver)
	for _, by := range selectors {
		selector, err := meta.LabelSelectorAsSelector(by)
		require.NoError(t, err)
		require.True(t, selector.Matches(chosen))
	}
	ports := map[string]int32{}
	server := pod.Containers[0]
	for _, p := range server.Ports {
		ports[p.Name] = p.ContainerPort
	}
	for _, s := range m.services {
		require.True(t, labels.SelectorFromSet(s.Spec.Selector).Matches(chosen))
		for _, p := range s.Spec.Ports {
			if s.Spec.ClusterIP == core.ClusterIPNone {
				require.Equal(t, p.Port, ports[p.Name])
			} else {
				require.Contains(t, ports, p.TargetPort.StrVal)
			}
		}
	}
	found := m.services[set.ServiceName]
	require.Equal(t, core.ClusterIPNone, found.Spec.ClusterIP)
	require.True(t, found.Spec.PublishNotReadyAddresses, "silos find each other before they serve")
	require.Equal(t, apps.ParallelPodManagement, set.PodManagementPolicy, "the first silo waits for the others")

	for path, probe := range map[string]*core.Probe{"/healthz": server.LivenessProbe, "/readyz": server.ReadinessProbe} {
		require.Equal(t, path, probe.HTTPGet.Path)
		require.Equal(t, set.Template.Annotations["prometheus.io/port"], fmt.Sprint(ports[probe.HTTPGet.Port.StrVal]))
	}

	volumes := map[string]bool{}
	for _, v := range pod.Volumes {
		volumes[v.Name] = true
	}
	for _, v := range set.VolumeClaimTemplates {
		volumes[v.Name] = true
	}
	env := map[string]string{}
	for _, e := range server.Env {
		env[e.Name] = e.Value
		if e.ValueFrom != nil {
			env[e.Name] = e.ValueFrom.FieldRef.FieldPath
		}
	}
	require.Equal(t, "metadata.labels['"+core.LabelTopologyZone+"']", env["ZONE"])
	for _, mount := range server.VolumeMounts {
		require.True(t, volumes[mount.Name])
		require.True(t, strings.HasPrefix(env["DATA"], mount.MountPath+"/") || env["CERTS"] == mount.MountPath)
	}
	require.Equal(t, "dns:"+set.ServiceName+":7000", env["JOIN"])
	require.Equal(t, fmt.Sprint(*set.Replicas), env["EXPECT"], "all pods of the first start found the cluster")

	const requests = 5 * time.Second // as silo.Serve says
	handover, err := time.ParseDuration(env["STOP"])
	require.NoError(t, err)
	stops := time.Duration(server.Lifecycle.PreStop.Sleep.Seconds)*time.Second + requests + handover
	require.Greater(t, time.Duration(*pod.TerminationGracePeriodSeconds)*time.Second, stops)

	retain := apps.RetainPersistentVolumeClaimRetentionPolicyType
	require.Equal(t, &apps.StatefulSetPersistentVolumeClaimRetentionPolicy{WhenScaled: retain, WhenDeleted: retain}, set.PersistentVolumeClaimRetentionPolicy)
}

// A guard that is not ready uses up the whole budget, and takes no silo out of a Service.
func TestGuard(t *testing.T) {
	m := read(t)
	guard := m.guard.Spec
	chosen := labels.Set(guard.Template.Labels)
	matches := func(by *meta.LabelSelector) bool {
		selector, err := meta.LabelSelectorAsSelector(by)
		require.NoError(t, err)
		return selector.Matches(chosen)
	}

	require.True(t, matches(guard.Selector))
	require.True(t, matches(m.budget.Spec.Selector))
	require.False(t, matches(m.silos.Spec.Selector))
	for _, s := range m.services {
		require.False(t, labels.SelectorFromSet(s.Spec.Selector).Matches(chosen), s.Name)
	}

	require.Equal(t, int(*guard.Replicas), m.budget.Spec.MaxUnavailable.IntValue())
	require.Equal(t, apps.RecreateDeploymentStrategyType, guard.Strategy.Type)
	require.Equal(t, new(policy.AlwaysAllow), m.budget.Spec.UnhealthyPodEvictionPolicy, "the guard must be able to leave a node while a silo is down")

	container, server := guard.Template.Spec.Containers[0], m.silos.Spec.Template.Spec.Containers[0]
	require.Equal(t, server.Image, container.Image)
	require.Equal(t, []string{"guard"}, container.Args)
	require.Subset(t, server.Env, container.Env)
	require.Subset(t, server.Ports, container.Ports)
	require.Subset(t, server.VolumeMounts, container.VolumeMounts)
	require.Equal(t, m.silos.Spec.Template.Spec.Volumes, guard.Template.Spec.Volumes)
	require.Equal(t, server.ReadinessProbe.HTTPGet, container.ReadinessProbe.HTTPGet)
	require.EqualValues(t, 1, container.ReadinessProbe.FailureThreshold)
}

// The autoscaler removes the next pod only when the last one has ended, and has lost its vote.
func TestAutoscaler(t *testing.T) {
	text, err := os.ReadFile("../autoscaler.yaml")
	require.NoError(t, err)
	var scaler autoscaling.HorizontalPodAutoscaler
	require.NoError(t, strict.UnmarshalStrict(text, &scaler))

	silos := read(t).silos
	require.Equal(t, autoscaling.CrossVersionObjectReference{APIVersion: silos.APIVersion, Kind: silos.Kind, Name: silos.Name}, scaler.Spec.ScaleTargetRef)
	require.GreaterOrEqual(t, *scaler.Spec.MinReplicas, int32(3))

	const voteSeconds, longestPeriod = 300, 1800 // the latter is a limit of Kubernetes
	policies := scaler.Spec.Behavior.ScaleDown.Policies
	require.Len(t, policies, 1)
	require.Equal(t, autoscaling.PodsScalingPolicy, policies[0].Type)
	require.EqualValues(t, 1, policies[0].Value)
	require.Greater(t, int64(policies[0].PeriodSeconds), *silos.Spec.Template.Spec.TerminationGracePeriodSeconds+voteSeconds)
	require.LessOrEqual(t, policies[0].PeriodSeconds, int32(longestPeriod))
}

// againstSchema checks a document against the schema of the API that is published with each release of Kubernetes.
func againstSchema(t *testing.T, group, kind string, document []byte) {
	t.Helper()

	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "k8s.io/client-go").Output()
	require.NoError(t, err)
	text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "openapi/openapitest/testdata", group+"_openapi.json"))
	require.NoError(t, err)
	var published struct {
		Components struct{ Schemas map[string]any }
	}
	require.NoError(t, json.Unmarshal(text, &published))

	whole, err := json.Marshal(resolve(published.Components.Schemas, published.Components.Schemas[kind]))
	require.NoError(t, err)
	var schema spec.Schema
	require.NoError(t, json.Unmarshal(whole, &schema))
	var data any
	require.NoError(t, strict.Unmarshal(document, &data))
	require.NoError(t, validate.AgainstSchema(&schema, data, strfmt.Default))

	broken := data.(map[string]any)["spec"].(map[string]any)
	broken["selector"] = 7
	require.Error(t, validate.AgainstSchema(&schema, data, strfmt.Default), "the schema is in force")
}

// resolve puts what references name in their place. What describes an object has no circles.
func resolve(all map[string]any, in any) any {
	switch in := in.(type) {
	case map[string]any:
		if ref, ok := in["$ref"].(string); ok {
			return resolve(all, all[ref[strings.LastIndex(ref, "/")+1:]])
		}

		out := map[string]any{}
		for name, value := range in {
			if name != "default" { // what is left out is no concern of a check
				out[name] = resolve(all, value)
			}
		}

		return out
	case []any:
		out := make([]any, len(in))
		for i, value := range in {
			out[i] = resolve(all, value)
		}
		return out
	}

	return in
}
