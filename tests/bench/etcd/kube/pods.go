package main

import (
	"encoding/json"
	"fmt"
	"math/rand"
	"strings"
	"time"
)

// The pods belong to this many deployments. Pods of one deployment have the same specification.
const deployments = 500

type object = map[string]any

var words = strings.Fields(`account api audit auth batch billing broker cache cart catalog client
	cluster config database edge event export feature gateway health host index ingest job level
	limit log mail metrics mode order payment pool port proxy queue region report retry search
	secret server service session shard storage stream timeout token trace url user web worker`)

func hex(r *rand.Rand, bytes int) string {
	b := make([]byte, bytes)
	r.Read(b)
	return fmt.Sprintf("%x", b)
}

func name(r *rand.Rand, separator string) string {
	parts := make([]string, 3)
	for i := range parts {
		parts[i] = words[r.Intn(len(words))]
	}
	return strings.Join(parts, separator)
}

func timestamp(r *rand.Rand) string {
	return time.Unix(1_790_000_000+r.Int63n(3_000_000), 0).UTC().Format(time.RFC3339)
}

// container returns the specification of a container, its managed fields, and its status.
func container(deployment, pod *rand.Rand) (spec, fields, status object) {
	id := name(deployment, "-")
	image := fmt.Sprintf("images.example/%s@sha256:%s", id, hex(deployment, 32))
	env, envFields := []object{}, object{}
	for range 12 {
		variable := strings.ToUpper(name(deployment, "_"))
		env = append(env, object{"name": variable, "value": name(deployment, ".") + hex(deployment, 4)})
		envFields[fmt.Sprintf(`k:{"name":%q}`, variable)] = object{".": object{}, "f:name": object{}, "f:value": object{}}
	}
	spec = object{"name": id, "image": image, "env": env, "imagePullPolicy": "IfNotPresent",
		"resources":      object{"limits": object{"cpu": deployment.Intn(8), "memory": deployment.Intn(1 << 30)}},
		"readinessProbe": object{"httpGet": object{"path": "/" + name(deployment, "/"), "port": deployment.Intn(9000)}},
		"volumeMounts":   []object{{"name": "kube-api-access-" + hex(pod, 3), "mountPath": "/var/run/secrets"}}}
	fields = object{"f:name": id, "f:image": object{}, "f:env": envFields, "f:resources": object{}}
	status = object{"name": id, "imageID": image, "containerID": "containerd://" + hex(pod, 32),
		"ready": true, "restartCount": pod.Intn(3), "state": object{"running": object{"startedAt": timestamp(pod)}}}
	return spec, fields, status
}

// podValue returns a value that resembles pod i as JSON, truncated to the size.
func podValue(i, size int) []byte {
	deployment, pod := rand.New(rand.NewSource(int64(i%deployments))), rand.New(rand.NewSource(rand.Int63()))
	var specs, fields, statuses []object
	for {
		s, f, st := container(deployment, pod)
		specs, fields, statuses = append(specs, s), append(fields, f), append(statuses, st)
		if len(specs)*2500 < size {
			continue
		}
		value := must(json.Marshal(object{
			"metadata": object{"uid": hex(pod, 16), "creationTimestamp": timestamp(pod), "managedFields": fields},
			"spec":     object{"containers": specs, "nodeName": "node-" + hex(pod, 2)},
			"status":   object{"containerStatuses": statuses, "phase": "Running"}}))
		if len(value) >= size {
			return value[:size]
		}
	}
}
