package httpapi

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/request/auth"
)

// openAPIName is the path of the OpenAPI document. A command with this name takes precedence.
const openAPIName = "openapi.json"

type object = jsonform.Object

// openAPIHandler serves the OpenAPI document, which is built on first use.
func (a *api) openAPIHandler() http.HandlerFunc {
	document := sync.OnceValue(func() []byte {
		text, _ := json.Marshal(a.openAPI()) // maps, lists, strings and integers cannot fail
		return text
	})
	return func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, document()) }
}

// openAPI describes the commands of this binary in OpenAPI 3.1.
func (a *api) openAPI() object {
	b, schemas := a.backend, jsonform.NewSchemas()
	schemas.Components["Error"] = object{"type": "object", "required": []string{"code", "text"},
		"properties": object{"code": object{"type": "string"}, "text": object{"type": "string"}}}

	paths := object{}
	for _, name := range a.commandNames() { // sorted, so that all nodes choose the same schema names
		d := b.Commands[name].Declaration
		methods := object{"post": a.operation(schemas, d, http.MethodPost)}
		if d.IsRead {
			methods["get"] = a.operation(schemas, d, http.MethodGet)
		}
		paths["/"+name] = methods
	}

	components := object{"schemas": schemas.Components}
	document := object{"openapi": "3.1.0", "info": object{"title": b.Config.Cluster.ID, "version": b.Version},
		"paths": paths, "components": components}
	components["securitySchemes"], document["security"] = a.security([]string{})
	return document
}

// security returns the authentication schemes of the port, and the combinations of them that it accepts from users with roles.
func (a *api) security(roles []string) (schemes object, alternatives []object) {
	schemes, alternatives = object{}, []object{{}}
	if a.backend.Auth != nil {
		schemes["password"] = object{"type": "http", "scheme": "basic"}
		schemes["token"] = object{"type": "http", "scheme": "bearer"}
		alternatives = []object{{"password": roles}, {"token": roles}}
	}
	if a.backend.TLS.Clients == auth.TLSMutual {
		schemes["certificate"] = object{"type": "mutualTLS"}
		for _, alternative := range alternatives {
			alternative["certificate"] = []string{}
		}
	}
	return schemes, alternatives
}

// operation describes one method of a command.
func (a *api) operation(schemas *jsonform.Schemas, d *typed.Declaration, method string) object {
	result := schemas.Output(d.HTTPResponse())
	parameters := []object{}
	if a.backend.ShardCount() == 0 {
		parameters = append(parameters, header(groupHeader, "The Raft group. The default is 1.", object{"type": "integer", "minimum": 0}))
	}
	responses := a.errorResponses(d.IsRead, method)
	success := jsonContent("The result.", result)
	failure := jsonContent("The command ran and returned an error. A nonzero result is in answer.",
		errorSchema(object{"answer": result}))
	responses["200"], responses["409"] = success, failure
	statuses := a.backend.Commands[d.Name].HTTPStatuses()
	for _, code := range slices.Sorted(maps.Keys(statuses)) {
		status := strconv.Itoa(statuses[code])
		description := "The service returned the error " + code + "."
		if other, ok := responses[status].(object); ok {
			description = other["description"].(string) + " Or: " + description
		}
		responses[status] = jsonContent(description, errorSchema(object{"answer": result}))
	}

	switch {
	case a.returnsArray(d):
		responses["200"] = jsonContent("The result of each shard. They are not a consistent snapshot.", object{"type": "array", "items": result})
	case d.IsFeed():
		parameters = append(parameters, describeFeed(schemas, d, success, failure)...)
	case d.IsRead:
		text := object{"type": "string"}
		parameters = append(parameters,
			header(afterHeader, "Wait until the result differs from the one with this "+idHeader+".", stringMatching(idPattern.String())),
			header(waitHeader, "How long to wait, such as 45s. The default is 30s, and the maximum is 10m. Event streams ignore it.",
				stringMatching(waitPattern)),
			header(lastEventHeader, "Resume an event stream after this event.", stringMatching(idPattern.String())))
		headers := object{
			idHeader:    object{"description": "The value for " + afterHeader + ".", "schema": text},
			resetHeader: object{"description": "Set to true if the history was reset, for example by a restore.", "schema": text},
		}
		success["description"] = "The result. In an event stream, the data of each message is a result or the body of status 409."
		success["content"].(object)[eventStreamType] = object{"schema": result}
		success["headers"], failure["headers"] = headers, headers
		responses["204"] = object{"description": "The result did not change within " + waitHeader + ".", "headers": headers}
	default:
		parameters = append(parameters, header("Idempotency-Key", "A repeated write with this key returns the first response.",
			stringMatching(keyPattern)))
		if d.Waits() {
			parameters = append(parameters, header(waitHeader, "How long to wait before failing with "+d.Wait.Failure.Code+
				", such as 45s. The maximum is 10m.", stringMatching(waitPattern)))
		}
		failure["headers"] = object{temporaryHeader: object{"schema": object{"type": "string"},
			"description": "Set to true if the error describes only this attempt, because a key does not store it."}}
	}

	args, _ := d.ClientArgs().HTTPForm(jsonform.Input) // the node has checked it at startup
	operation := object{"operationId": d.Name, "summary": d.Summary, "responses": responses}
	if method == http.MethodGet {
		operation["operationId"] = d.Name + "ByQuery" // unique, because command names are lower case
		parameters = append(parameters, schemas.Parameters(args)...)
	} else {
		operation["requestBody"] = jsonContent("The arguments. Omitted values are zero.", schemas.Input(args))
		operation["requestBody"].(object)["required"] = d.NeedsBody()
	}
	if d.Role != "" && a.backend.Auth != nil {
		operation["description"] = "Requires the role " + d.Role + "."
		_, operation["security"] = a.security([]string{d.Role})
	}
	operation["parameters"] = parameters
	return operation
}

// errorResponses describes the statuses with which Connect itself can fail a command.
func (a *api) errorResponses(isRead bool, method string) object {
	responses := object{}
	add := func(status, description string) { responses[status] = jsonContent(description, errorSchema(object{})) }
	add("400", "The request is invalid or too large; not applied.")
	add("403", "The role, certificate or origin is not allowed; not applied.")
	add("404", "The group does not run on this node; not applied.")
	add("500", "The command ran, but its result could not be converted to JSON.")
	add("503", "The cluster cannot run the command now; not applied, safe to retry.")
	add("504", "The outcome is unknown: a write may have been applied.")
	if a.backend.Auth != nil {
		add("401", "The credentials are missing or wrong; not applied.")
	}
	if method == http.MethodPost {
		add("408", "The request body did not arrive in time; not applied, safe to retry.")
		add("415", "The Content-Encoding is not supported; not applied.")
	}
	if !isRead {
		add("410", "The write with this idempotency key was applied earlier, but its response was too large to store.")
		add("422", "The idempotency key was used with other arguments; not applied. The earlier request may have been applied.")
		add("429", "The group cannot store another idempotency key now; not applied.")
		responses["429"].(object)["headers"] = object{
			retryHeader: object{"description": "The seconds to wait before a retry.", "schema": object{"type": "integer"}}}
	}
	return responses
}

// errorSchema describes the output of commands.FailureJSON. It adds the error to the given optional properties.
func errorSchema(properties object) object {
	properties["error"] = jsonform.Ref("Error")
	return object{"type": "object", "properties": properties, "required": []string{"error"}}
}

// jsonContent describes a request body or a response.
func jsonContent(description string, schema object) object {
	return object{"description": description, "content": object{"application/json": object{"schema": schema}}}
}

func header(name, description string, schema object) object {
	return object{"name": name, "in": "header", "description": description, "schema": schema}
}

func stringMatching(pattern string) object { return object{"type": "string", "pattern": pattern} }
