package applyerror

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
)

const module = "github.com/connectraft/connect/"

// framesMax bounds how much of a stack is searched.
const framesMax = 512

// Caller returns the file and line from which the calling function was called.
func Caller() string {
	_, file, line, ok := runtime.Caller(2)
	if !ok {
		return ""
	}
	return fmt.Sprintf("%s:%d", file, line)
}

// origin returns the innermost line of the service's code on the stack, and the outermost function of it. If the program's
// own module has no frame there, the service comes from another module, and any library counts as its code.
func origin() (place, function string) {
	frames := foreignFrames()
	if own := slices.DeleteFunc(slices.Clone(frames), func(f runtime.Frame) bool { return !isInMainModule(f.Function) }); len(own) > 0 {
		frames = own
	} else {
		frames = slices.DeleteFunc(frames, func(f runtime.Frame) bool { return !hasDomain(f.Function) })
	}
	if len(frames) == 0 {
		return "", ""
	}
	function = frames[len(frames)-1].Function
	return fmt.Sprintf("%s:%d", frames[0].File, frames[0].Line), function[strings.LastIndex(function, "/")+1:]
}

// foreignFrames returns the frames between the panic and the apply stage that are not Connect's, the innermost first.
func foreignFrames() (foreign []runtime.Frame) {
	callers := make([]uintptr, framesMax)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for panics, more := false, true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		name, isOurs := strings.CutPrefix(f.Function, module)
		switch {
		case !panics:
			panics = f.Function == "runtime.gopanic" || f.Function == "runtime.Goexit"
		case !isOurs || strings.HasPrefix(name, "example/") || strings.HasSuffix(f.File, "_test.go"):
			foreign = append(foreign, f)
		case strings.HasPrefix(name, "internal/engine/raft/"):
			return foreign
		}
	}
	return foreign
}

func isInMainModule(function string) bool {
	if strings.HasPrefix(function, "main.") {
		return true
	}
	info, ok := debug.ReadBuildInfo()
	return ok && info.Main.Path != "" &&
		(strings.HasPrefix(function, info.Main.Path+".") || strings.HasPrefix(function, info.Main.Path+"/"))
}

// hasDomain reports whether the path of a function's package begins with a domain, as none of the standard library does.
func hasDomain(function string) bool {
	first, _, ok := strings.Cut(function, "/")
	return ok && strings.Contains(first, ".")
}
