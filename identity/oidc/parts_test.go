package oidc

import (
	"reflect"
	"testing"
)

// A part must hold the provider's own instance of everything that it uses, and must use nothing that comes after it.
func TestPartsDependOneWay(t *testing.T) {
	t.Parallel()
	provider := reflect.ValueOf(newWorld(t).operator("op-one").Provider).Elem()
	positions := map[reflect.Type]int{reflect.TypeFor[*Provider](): provider.NumField()}
	for field := range provider.Fields() {
		positions[field.Type] = field.Index[0]
	}
	for part, value := range provider.Fields() {
		if value.Kind() != reflect.Pointer || part.Type.Elem().PkgPath() != provider.Type().PkgPath() {
			continue
		}
		for field, used := range value.Elem().Fields() {
			switch position, shared := positions[field.Type]; {
			case !shared || used.Kind() != reflect.Pointer:
			case position >= part.Index[0]:
				t.Errorf("%s uses %s, which does not come before it", part.Name, field.Name)
			case !used.Equal(provider.Field(position)):
				t.Errorf("%s.%s is not set to the provider's %v", part.Name, field.Name, field.Type)
			}
		}
	}
}
