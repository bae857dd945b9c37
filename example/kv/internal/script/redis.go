package script

import (
	"errors"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// The errors with which a Host rejects a command.
var (
	ErrUnknown  = errors.New("ERR Unknown Redis command called from script")
	ErrArity    = errors.New("ERR Wrong number of args calling Redis command from script")
	ErrDenied   = errors.New("ERR This Redis command is not allowed from script")
	ErrReadOnly = errors.New("ERR Write commands are not allowed from read-only scripts.") //lint:ignore ST1005 matches Redis
)

func (m *machine) openRedis() {
	m.functionRedis = m.newRuntimeRedisTable()
	m.scriptRedis = m.register(m.newRuntimeRedisTable(),
		native{"breakpoint", func(arguments) []value { return results(lua.LFalse) }},
		native{"debug", func(arguments) []value { return nil }},
		native{"replicate_commands", func(arguments) []value { return results(lua.LTrue) }},
	)
	m.functionRedis.Seal()
	m.globals.RawSetString("redis", m.scriptRedis)
}

// newRuntimeRedisTable returns the redis table with the entries common to scripts and functions.
func (m *machine) newRuntimeRedisTable() *lualib.Table {
	redis := m.register(m.newBaseRedisTable(),
		native{"call", func(a arguments) []value { return m.command(a, true) }},
		native{"pcall", func(a arguments) []value { return m.command(a, false) }},
		native{"acl_check_cmd", m.aclCheckCommand},
		native{"error_reply", m.errorReply},
		native{"set_repl", m.setReplication},
		native{"setresp", m.setProtocol},
		native{"sha1hex", m.sha1Hex},
		native{"status_reply", m.statusReply},
	)
	for flags, name := range []string{"REPL_NONE", "REPL_AOF", "REPL_REPLICA", "REPL_ALL"} {
		redis.RawSetString(name, lua.LNumber(flags))
	}
	redis.RawSetString("REPL_SLAVE", redis.RawGetString("REPL_REPLICA"))
	return redis
}

// newBaseRedisTable returns the redis table with the entries that are also available while a library loads.
func (m *machine) newBaseRedisTable() *lualib.Table {
	t := m.register(new(lualib.Table), native{"log", m.log})
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		t.RawSetString(name, lua.LNumber(level))
	}
	t.RawSetString("REDIS_VERSION", lua.LString("7.0.15"))
	t.RawSetString("REDIS_VERSION_NUM", lua.LNumber(0x07000f))
	return t
}

// errorTable converts "CODE message" to an error table. Text without a space gets the code ERR.
func (m *machine) errorTable(text string) *lualib.Table {
	m.spendText(len(text))
	code, message, ok := strings.Cut(cutAtNUL(text), " ")
	if !ok {
		code, message = "ERR", code
	}
	return m.record("err", lua.LString(code+" "+strings.Trim(message, "\r\n")))
}

func (m *machine) reject(message string) { m.raise(m.errorTable("ERR " + message)) }

// command implements redis.call and redis.pcall.
func (m *machine) command(a arguments, throws bool) []value {
	argv, problem := m.commandArgs(a)
	var response value
	if problem != "" {
		response = m.errorTable("ERR " + problem)
	} else if reply, err := m.host.Run(argv, &m.meter); err != nil {
		response = m.fromReply(err)
	} else {
		return results(m.fromReply(reply))
	}
	if throws {
		m.raise(response)
	}
	return results(response)
}

// commandArgs converts Lua values to command arguments, or returns an error message.
func (m *machine) commandArgs(a arguments) (argv []string, problem string) {
	if len(a.values) == 0 {
		return nil, "Please specify at least one argument for this redis lib call"
	}
	m.step(commandSteps)
	argv = make([]string, len(a.values))
	for i, v := range a.values {
		switch v := v.(type) {
		case lua.LString:
			argv[i] = string(v)
		case lua.LNumber:
			m.step(numberSteps)
			argv[i] = FormatDouble(float64(v))
		default:
			return nil, "Lua redis lib command arguments must be strings or integers"
		}
		m.Spend(argSteps+len(argv[i])/argBytesPerStep, 0)
	}
	return argv, ""
}

// aclCheckCommand implements redis.acl_check_cmd. The user's permissions have already been checked for the entire script.
func (m *machine) aclCheckCommand(a arguments) []value {
	argv, problem := m.commandArgs(a)
	if problem != "" {
		m.reject(problem)
	}
	err := m.host.Check(argv)
	if errors.Is(err, ErrUnknown) {
		m.reject("Invalid command passed to redis.acl_check_cmd()")
	}
	return results(lua.LBool(!errors.Is(err, ErrReadOnly)))
}

func (m *machine) errorReply(a arguments) []value {
	text, ok := a.at(0).(lua.LString)
	if !ok || len(a.values) != 1 {
		text = "ERR wrong number or type of arguments"
	}
	return results(m.errorTable(strings.TrimPrefix(string(text), "-")))
}

func (m *machine) statusReply(a arguments) []value {
	if a.at(0).Type() != lua.LTString || len(a.values) != 1 {
		return m.errorReply(arguments{m, nil})
	}
	return results(m.record("ok", a.at(0)))
}

func (m *machine) sha1Hex(a arguments) []value {
	if len(a.values) != 1 {
		m.reject("wrong number of arguments")
	}
	text, _ := m.text(a.at(0))
	m.Spend(numberSteps+len(text)/hashBytesPerStep, stringBytes+48)
	return results(lua.LString(Digest(text)))
}

// log only validates its arguments. Otherwise every replica would log the message, and again on each replay.
func (m *machine) log(a arguments) []value {
	switch level, ok := m.number(a.at(0)); {
	case len(a.values) < 2:
		m.reject("redis.log() requires two arguments or more.")
	case !ok:
		m.reject("First argument must be a number (log level).")
	case !(level > -1 && level < 4):
		m.reject("Invalid debug level.")
	}
	return nil
}

// setReplication only validates its argument, because every replica runs the entire script.
func (m *machine) setReplication(a arguments) []value {
	if len(a.values) != 1 {
		m.reject("redis.set_repl() requires two arguments.")
	}
	if flags, _ := m.number(a.at(0)); lualib.Truncate(flags)&^3 != 0 {
		m.reject("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
	}
	return nil
}

func (m *machine) setProtocol(a arguments) []value {
	if len(a.values) != 1 {
		m.reject("redis.setresp() requires one argument.")
	}
	n, _ := m.number(a.at(0))
	version := lualib.Truncate(n)
	if version != 2 && version != 3 {
		m.reject("RESP version must be 2 or 3.")
	}
	m.isRESP3 = version == 3
	return nil
}
