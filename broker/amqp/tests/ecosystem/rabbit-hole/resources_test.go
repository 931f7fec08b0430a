// Uses rabbit-hole as Terraform's provider does: it creates each resource, reads it back unchanged, and deletes it.
package resources

import (
	"errors"
	"net/http"
	"net/url"
	"os"
	"path"
	"reflect"
	"slices"
	"testing"

	rh "github.com/michaelklishin/rabbit-hole/v3"
)

type table = map[string]any

const vhost = "planned"

var client = must(rh.NewClient(os.Getenv("API_URL"), os.Getenv("API_USER"), os.Getenv("API_PASSWORD")))

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// The library returns no error for a deletion that finds nothing.
func done(response *http.Response, err error) {
	if must(response, err).StatusCode >= 300 {
		panic(response.Status)
	}
}

func gone[T any](_ T, err error) bool {
	var response rh.ErrorResponse
	return errors.As(err, &response) && response.StatusCode == http.StatusNotFound
}

func same[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func createVhost(t *testing.T) {
	want := rh.VhostSettings{Description: "A plan", Tags: rh.VhostTags{"a", "b"}, DefaultQueueType: "classic"}
	done(client.PutVhost(vhost, want))
	got := must(client.GetVhost(vhost))
	same(t, rh.VhostSettings{Description: got.Description, Tags: got.Tags, DefaultQueueType: got.DefaultQueueType}, want)
	t.Cleanup(func() {
		done(client.DeleteVhost(vhost))
		same(t, gone(client.GetVhost(vhost)), true)
	})
}

func TestMonitoring(t *testing.T) {
	overview := must(client.Overview())
	same(t, must(client.GetClusterName()).Name != "", true)
	same(t, must(client.ListNodes())[0].Name, overview.Node)
	same(t, must(client.GetNode(overview.Node)).IsRunning, true)
	same(t, must(client.ListFeatureFlags())[0].State, rh.StateEnabled)
	same(t, must(client.HealthCheckAlarms()).Status, "ok")
	same(t, must(client.HealthCheckPortListener(1)).Status, "failed")
	consumer := must(client.ListConsumers())[0]
	same(t, must(client.GetQueue("/", consumer.Queue.Name)).Exclusive, true)
	same(t, must(client.GetChannel(must(client.ListChannels())[0].Name)).ConsumerCount, 1)
	connection := must(client.ListConnections())[0]
	same(t, connection.User, must(client.Whoami()).Name)
	done(client.CloseConnection(connection.Name))
}

func TestQueues(t *testing.T) {
	createVhost(t)
	for _, kind := range []string{"classic", "quorum", "stream"} {
		want := rh.QueueSettings{Type: kind, Durable: true, Arguments: table{"x-max-length-bytes": 1e9, "team": "a"}}
		done(client.DeclareQueue(vhost, "a/b c", want))
		got := must(client.GetQueue(vhost, "a/b c"))
		same(t, rh.QueueSettings{Type: got.Type, Durable: got.Durable, AutoDelete: bool(got.AutoDelete), Arguments: got.Arguments}, want)
		done(client.DeleteQueue(vhost, got.Name))
		same(t, gone(client.GetQueue(vhost, got.Name)), true)
	}
}

func TestExchangesAndBindings(t *testing.T) {
	createVhost(t)
	want := rh.ExchangeSettings{Type: "headers", Arguments: table{"alternate-exchange": "other", "team": "a"}}
	done(client.DeclareExchange(vhost, "Orders:Paid", want))
	got := must(client.GetExchange(vhost, "Orders:Paid"))
	same(t, rh.ExchangeSettings{Type: got.Type, Durable: got.Durable, AutoDelete: got.AutoDelete, Arguments: got.Arguments}, want)
	done(client.DeclareQueue(vhost, "target", rh.QueueSettings{Durable: true}))
	done(client.DeclareExchange(vhost, "target", rh.ExchangeSettings{Type: "fanout"}))
	for _, kind := range []string{"queue", "exchange"} {
		binding := rh.BindingInfo{
			Vhost: vhost, Source: got.Name, Destination: "target", DestinationType: kind,
			RoutingKey: "a/b #", Arguments: table{"x-match": "any", "size": 3.0},
		}
		location := must(client.DeclareBinding(vhost, binding)).Header.Get("Location")
		binding.PropertiesKey = must(url.PathUnescape(path.Base(location)))
		isBinding := func(other rh.BindingInfo) bool { return reflect.DeepEqual(other, binding) }
		same(t, slices.ContainsFunc(must(client.ListBindingsIn(vhost)), isBinding), true)
		done(client.DeleteBinding(vhost, binding))
		same(t, slices.ContainsFunc(must(client.ListBindingsIn(vhost)), isBinding), false)
	}
	done(client.DeleteExchange(vhost, got.Name))
	same(t, gone(client.GetExchange(vhost, got.Name)), true)
}

func TestPolicies(t *testing.T) {
	createVhost(t)
	definition := table{"max-length": 5.0, "dead-letter-exchange": "7", "queue-mode": "lazy"}
	policy := rh.Policy{Vhost: vhost, Name: "p", Pattern: `^(?!amq\.).*`, ApplyTo: "queues", Priority: 2, Definition: definition}
	done(client.PutPolicy(vhost, "p", policy))
	operator := rh.OperatorPolicy{Vhost: vhost, Name: "p", Pattern: ".*", ApplyTo: "queues", Definition: table{"message-ttl": 6e4}}
	done(client.PutOperatorPolicy(vhost, "p", operator))
	same(t, *must(client.GetPolicy(vhost, "p")), policy)
	same(t, *must(client.GetOperatorPolicy(vhost, "p")), operator)
	done(client.DeletePolicy(vhost, "p"))
	done(client.DeleteOperatorPolicy(vhost, "p"))
	same(t, gone(client.GetPolicy(vhost, "p")), true)
	same(t, gone(client.GetOperatorPolicy(vhost, "p")), true)
}

func TestUsersAndPermissions(t *testing.T) {
	createVhost(t)
	for _, tags := range []rh.UserTags{{"monitoring"}, {"management", "custom"}} {
		done(client.PutUser("planner", rh.UserSettings{Password: "a-long-password", Tags: tags}))
		same(t, must(client.GetUser("planner")).Tags, tags)
	}
	for _, want := range []rh.Permissions{{Configure: ".*", Write: ".*", Read: ".*"}, {Write: `^orders\..*`, Read: "^(a|b)$"}} {
		done(client.UpdatePermissionsIn(vhost, "planner", want))
		got := must(client.GetPermissionsIn(vhost, "planner"))
		same(t, rh.Permissions{Configure: got.Configure, Write: got.Write, Read: got.Read}, want)
	}
	same(t, must(must(rh.NewClient(client.Endpoint, "planner", "a-long-password")).Whoami()).Name, "planner")
	done(client.ClearPermissionsIn(vhost, "planner"))
	same(t, gone(client.GetPermissionsIn(vhost, "planner")), true)
	done(client.DeleteUser("planner"))
	same(t, gone(client.GetUser("planner")), true)
}
