package manual_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// pod has the fields of a Kubernetes Pod that the test implements.
type pod struct {
	Metadata struct {
		Name, UID, DeletionTimestamp string
		Labels                       map[string]string
	}
	Spec struct {
		InitContainers, Containers    []container
		Volumes                       []podVolume
		RestartPolicy                 string
		TerminationGracePeriodSeconds int
		SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup int }
	}

	cluster         *cluster
	number          int    // the last byte of the IP address
	reported        string // the last status sent to the API server
	containerStatus string // in JSON; empty unless the main container runs
}

type container struct {
	Name, Image   string
	Command, Args []string
	Env           []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	EnvFrom                       []struct{ SecretRef struct{ Name string } }
	VolumeMounts                  []struct{ Name, MountPath string }
	LivenessProbe, ReadinessProbe *probe
	StartupProbe                  struct{ InitialDelaySeconds int }
	Lifecycle                     struct {
		PreStop struct{ Sleep struct{ Seconds int } }
	}
}

type probe struct {
	TimeoutSeconds int
	Exec           *struct{ Command []string }
	HTTPGet        struct {
		Scheme, Path string
		Port         int
	}
}

type podVolume struct {
	Name                  string
	PersistentVolumeClaim *struct{ ClaimName string }
	ConfigMap             *struct{ Name string }
	Secret                *struct {
		SecretName string
		Items      []struct{ Key, Path string }
	}
}

func (p *pod) volumeDir(name string) string {
	return filepath.Join(p.cluster.dir, "pods", p.Metadata.UID, name)
}

func (p *pod) createVolumes() error {
	err := os.MkdirAll(p.volumeDir(""), 0o755)
	for _, v := range p.Spec.Volumes {
		err = errors.Join(err, p.createVolume(v))
	}
	return err
}

func (p *pod) createVolume(v podVolume) (err error) {
	dir := p.volumeDir(v.Name)
	if v.PersistentVolumeClaim != nil {
		var claim struct{ Metadata struct{ UID string } }
		path := "persistentvolumeclaims/" + v.PersistentVolumeClaim.ClaimName + "/status"
		if err := p.cluster.api("PATCH", path, `{"status": {"phase": "Bound"}}`, &claim); err != nil {
			return err
		}
		dir = filepath.Join(p.cluster.dir, "claims", claim.Metadata.UID)
		err = os.Symlink(dir, p.volumeDir(v.Name))
	}
	if err := errors.Join(err, os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	write := func(name string, data []byte) {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o644))
	}
	switch {
	case v.ConfigMap != nil:
		var config struct{ Data map[string]string }
		err = p.cluster.api("GET", "configmaps/"+v.ConfigMap.Name, "", &config)
		for name, text := range config.Data {
			write(name, []byte(text))
		}
	case v.Secret != nil:
		var secret struct{ Data map[string][]byte }
		err = p.cluster.api("GET", "secrets/"+v.Secret.SecretName, "", &secret)
		for _, item := range v.Secret.Items {
			write(item.Path, secret.Data[item.Key])
		}
		if v.Secret.Items == nil {
			for name, data := range secret.Data {
				write(name, data)
			}
		}
	default:
		err = errors.Join(os.Chown(dir, 0, p.Spec.SecurityContext.FSGroup), os.Chmod(dir, 0o775))
	}
	return err
}

// command returns a process that runs the container with its own user, root directory, mounts and environment.
func (p *pod) command(ctx context.Context, c container) (*exec.Cmd, error) {
	image := filepath.Join(os.Getenv("IMAGES"), c.Image)
	imageEnv, envErr := os.ReadFile(image + ".env")
	entrypoint, err := os.ReadFile(image + ".entrypoint")
	if c.Command == nil {
		c.Command = strings.Fields(string(entrypoint))
	}
	env := strings.Fields(string(imageEnv))
	for _, from := range c.EnvFrom {
		var secret struct{ Data map[string][]byte }
		err = errors.Join(err, p.cluster.api("GET", "secrets/"+from.SecretRef.Name, "", &secret))
		for name, value := range secret.Data {
			env = append(env, name+"="+string(value))
		}
	}
	for _, e := range c.Env {
		if label, ok := strings.CutPrefix(e.ValueFrom.FieldRef.FieldPath, "metadata.labels"); ok {
			e.Value = p.Metadata.Labels[strings.Trim(label, "[']")]
		}
		env = append(env, e.Name+"="+e.Value)
	}

	// ip netns exec also creates a mount namespace.
	script := "mount -t proc proc proc; mount --bind /dev/null dev/null; mount --bind /etc/hosts etc/hosts\n"
	for _, m := range c.VolumeMounts {
		script += fmt.Sprintf("mkdir -p .%[2]s; mount --bind %[1]q .%[2]s\n", p.volumeDir(m.Name), m.MountPath)
	}
	user := p.Spec.SecurityContext
	script += fmt.Sprintf(`exec chroot --userspec %d:%d --groups %d . /bin/env -i "$@"`, user.RunAsUser, user.RunAsGroup, user.FSGroup)
	enter := []string{"netns", "exec", p.Metadata.UID, "sh", "-ec", script, "sh"}
	cmd := exec.CommandContext(ctx, "ip", slices.Concat(enter, env, c.Command, c.Args)...)
	cmd.Dir = image
	return cmd, errors.Join(err, envErr)
}

// execScript returns the path of the script that runs its arguments in the container. A Deployment's pod has the Deployment's name.
func (p *pod) execScript() string {
	name, labels := p.Metadata.Name, p.Metadata.Labels
	if labels["pod-template-hash"] != "" {
		name = labels["app.kubernetes.io/instance"] + "-" + labels["app.kubernetes.io/component"]
	}
	return filepath.Join(os.Getenv("EXEC"), name)
}

func (p *pod) writeExecScript(ctx context.Context, c container) error {
	c.Command, c.Args = []string{}, nil
	cmd, err := p.command(ctx, c)
	if err != nil {
		return err
	}
	script := fmt.Sprintf("cd %q && exec", cmd.Dir)
	for _, arg := range cmd.Args {
		script += " '" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
	}
	return os.WriteFile(p.execScript(), []byte(script+` "$@"`), 0o644)
}

// exec repeats a script in a pod until it succeeds, and returns its standard output.
func (c *cluster) exec(t *testing.T, name, script string) string {
	t.Helper()
	var out []byte
	eventually(t, func() (err error) {
		cmd := exec.CommandContext(t.Context(), "kubectl", "exec", name, "--", "sh", "-ec", script)
		cmd.Stderr = t.Output()
		out, err = cmd.Output()
		return err
	})
	return string(out)
}
