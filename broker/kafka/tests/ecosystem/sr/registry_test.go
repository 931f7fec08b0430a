// Administers the empty registry at REGISTRY_URL with franz-go.
package registry

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func connect(t *testing.T) *sr.Client {
	url := os.Getenv("REGISTRY_URL")
	if url == "" {
		t.Fatal("REGISTRY_URL is not set")
	}
	return must(sr.NewClient(sr.URLs(url)))
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// code returns the registry's error code, or 0 for success.
func code(_ any, err error) int {
	var response *sr.ResponseError
	if errors.As(err, &response) {
		return response.ErrorCode
	}
	return must(0, err)
}

func record(name, field string) sr.Schema {
	return sr.Schema{Schema: fmt.Sprintf(`{"type":"record","name":%q,"fields":[{"name":"units","type":%q}]}`, name, field)}
}

func TestLookupsAndLevels(t *testing.T) {
	client, ctx, subject := connect(t), t.Context(), "shop/prices"
	wide, narrow := record("Price", "long"), record("Price", "int")
	first := must(client.CreateSchema(ctx, subject, wide))
	equal(t, must(client.LookupSchema(ctx, subject, wide)), first)
	equal(t, must(client.SchemaTextByID(ctx, first.ID)), wide.Schema)
	equal(t, must(client.SchemaTextByVersion(ctx, subject, -1)), wide.Schema)
	equal(t, must(client.SchemaByGUID(ctx, first.GUID)).Schema.Schema, wide.Schema)
	equal(t, must(client.SubjectsByID(ctx, first.ID)), []string{subject})
	equal(t, must(client.AllSchemas(sr.WithParams(ctx, sr.SubjectPrefix("shop/")))), []sr.SubjectSchema{first})
	equal(t, len(must(client.SupportedTypes(ctx))), 3)

	verdict := must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, narrow))
	equal(t, verdict.Is, false)
	equal(t, strings.Contains(strings.Join(verdict.Messages, " "), "Price.units"), true)
	equal(t, code(client.CreateSchema(ctx, subject, narrow)), 409)
	equal(t, client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatForward}, subject)[0].Err, nil)
	equal(t, must(client.CreateSchema(ctx, subject, narrow)).Version, 2)
	equal(t, client.ResetCompatibility(ctx, subject)[0].Err, nil)
	equal(t, client.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0].Level, sr.CompatBackward)
}

func TestDeletion(t *testing.T) {
	client, ctx := connect(t), t.Context()
	must(client.CreateSchema(ctx, "money", record("Money", "long")))
	schema := record("Order", "Money")
	schema.References = []sr.SchemaReference{{Name: "Money", Subject: "money", Version: 1}}
	order := must(client.CreateSchema(ctx, "orders", schema))
	equal(t, must(client.SchemaReferences(ctx, "money", 1)), []sr.SubjectSchema{order})
	equal(t, code(nil, client.DeleteSchema(ctx, "money", 1, sr.SoftDelete)), 42206)

	equal(t, code(client.DeleteSubject(ctx, "orders", sr.HardDelete)), 40405)
	equal(t, must(client.DeleteSubject(ctx, "orders", sr.SoftDelete)), []int{1})
	equal(t, code(client.SubjectVersions(ctx, "orders")), 40401)
	equal(t, must(client.SubjectVersions(sr.WithParams(ctx, sr.ShowDeleted), "orders")), []int{1})
	equal(t, must(client.SchemaByID(ctx, order.ID)), schema)
	equal(t, must(client.DeleteSubject(ctx, "orders", sr.HardDelete)), []int{1})
	// Unlike in Confluent's registry, records stay readable after a permanent deletion.
	equal(t, must(client.SchemaByID(ctx, order.ID)), schema)
	equal(t, client.DeleteSchema(ctx, "money", 1, sr.SoftDelete), nil)
	equal(t, must(client.CreateSchema(ctx, "orders", record("Order", "string"))).ID > order.ID, true)
}

func TestModesAndImports(t *testing.T) {
	client, ctx, subject := connect(t), t.Context(), "stock"
	old, next := record("Stock", "int"), record("Stock", "long")
	equal(t, code(client.RegisterSchema(ctx, subject, old, 5000, 7)), 42205)
	equal(t, client.SetMode(ctx, sr.ModeImport, subject)[0].Err, nil)
	imported := must(client.CreateSchemaWithIDAndVersion(ctx, subject, old, 5000, 7))
	equal(t, []int{imported.ID, imported.Version}, []int{5000, 7})
	equal(t, code(client.RegisterSchema(ctx, subject, next, 5000, 8)), 42205)

	equal(t, client.SetMode(ctx, sr.ModeReadOnly, subject)[0].Err, nil)
	equal(t, client.Mode(ctx, subject), []sr.ModeResult{{Subject: subject, Mode: sr.ModeReadOnly}})
	equal(t, code(client.CreateSchema(ctx, subject, next)), 42205)
	equal(t, client.ResetMode(ctx, subject)[0].Err, nil)
	added := must(client.CreateSchema(ctx, subject, next))
	equal(t, []int{added.ID, added.Version}, []int{5001, 8})
}
