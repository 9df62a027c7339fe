package kube

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestManifests keeps the settings of the model equal to those of the manifests.
func TestManifests(t *testing.T) {
	for name, want := range map[string]Settings{"deployment.yaml": Deployment, "kubernetes.yaml": StatefulSet} {
		text := readManifest(t, name)
		probe, update := block(text, "readinessProbe"), block(text, "rollingUpdate")
		_, budget, _ := strings.Cut(text, "kind: PodDisruptionBudget")
		budget, _, _ = strings.Cut(budget, "---")
		number := func(text, key string, otherwise int) int {
			match := regexp.MustCompile(`\b` + key + `: ([^\s,}]+)`).FindStringSubmatch(text)
			if match == nil {
				return otherwise
			}
			n, err := strconv.Atoi(match[1])
			if err != nil {
				t.Errorf("%s: %s is not an integer: %v", name, key, err)
			}
			return n
		}
		seconds := func(text, key string, otherwise int) time.Duration {
			return time.Duration(number(text, key, otherwise)) * time.Second
		}
		got := Settings{Stateful: strings.Contains(text, "kind: StatefulSet"), Replicas: number(text, "replicas", 1),
			MinReady: seconds(text, "minReadySeconds", 0), Budget: number(budget, "maxUnavailable", -1),
			Grace: seconds(text, "terminationGracePeriodSeconds", 30), Toleration: seconds(text, "tolerationSeconds", 300),
			Readiness: Probe{Period: seconds(probe, "periodSeconds", 10), Timeout: seconds(probe, "timeoutSeconds", 1),
				Successes: number(probe, "successThreshold", 1), Failures: number(probe, "failureThreshold", 3)}}
		if flag := regexp.MustCompile(`--replace-after=(\S+)`).FindStringSubmatch(text); flag != nil {
			var err error
			if got.ReplaceAfter, err = time.ParseDuration(flag[1]); err != nil {
				t.Errorf("%s: --replace-after is not a duration: %v", name, err)
			}
		}
		assumed := []string{"clusterIP: None", "publishNotReadyAddresses: true", "path: /readyz"}
		unknown := []string{"initialDelaySeconds", "startupProbe", "preStop", "unhealthyPodEvictionPolicy", "updateStrategy"}
		if got.Stateful {
			assumed = append(assumed, "podManagementPolicy: Parallel", "volumeClaimTemplates")
		} else {
			assumed = append(assumed, "emptyDir", "--voters=3", "--archive-restore")
			got.MaxSurge, got.MaxUnavailable = number(update, "maxSurge", -1), number(update, "maxUnavailable", -1)
		}
		if got != want {
			t.Errorf("%s has %+v, but the model has %+v", name, got, want)
		}
		for _, s := range assumed {
			if !strings.Contains(text, s) {
				t.Errorf("%s lacks %q, which the model assumes", name, s)
			}
		}
		for _, s := range unknown {
			if strings.Contains(text, s) {
				t.Errorf("%s has %s, which the model lacks", name, s)
			}
		}
	}
}

// TestServices checks that members find all pods, and that clients are only sent to ready ones.
func TestServices(t *testing.T) {
	for name, app := range map[string]string{"deployment.yaml": "store", "kubernetes.yaml": "app"} {
		text := readManifest(t, name)
		for service, allPods := range map[string]bool{app + "-members": true, app + "-clients": false} {
			spec := serviceSpec(text, service)
			for setting, want := range map[string]bool{
				"selector: {app: " + app + "}":   true,
				"port: 7000":                     true,
				"clusterIP: None":                allPods,
				"publishNotReadyAddresses: true": allPods,
			} {
				if got := strings.Contains(spec, setting); got != want {
					t.Errorf("%s: the Service %s has %q = %v, want %v", name, service, setting, got, want)
				}
			}
		}
	}
}

// readManifest returns a file of examples/recipes without its comments.
func readManifest(t *testing.T, name string) string {
	b, err := os.ReadFile("../../../examples/recipes/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`#.*`).ReplaceAllString(string(b), "")
}

// serviceSpec returns the spec of the Service with a name, or "".
func serviceSpec(text, name string) string {
	for object := range strings.SplitSeq(text, "\n---") {
		if strings.Contains(object, "kind: Service\n") && strings.Contains(block(object, "metadata"), "name: "+name+"\n") {
			return block(object+"\n", "spec")
		}
	}
	return ""
}

// block returns the line with a key, and the lines below it that are indented further.
func block(text, key string) string {
	head := regexp.MustCompile(`(?m)^( *)` + key + `:`).FindStringSubmatch(text)
	if head == nil {
		return ""
	}
	return regexp.MustCompile(`(?m)^` + head[0] + `.*\n(` + head[1] + ` .*\n)*`).FindString(text)
}
