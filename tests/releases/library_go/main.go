// Prints the exported names and types of the Go packages in the given folders, one fact a line.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"path/filepath"
	"strings"
)

// withoutNames has one unnamed field for each parameter or result, because a caller does not notice their names.
func withoutNames(list *ast.FieldList) *ast.FieldList {
	if list == nil {
		return nil
	}
	unnamed := &ast.FieldList{}
	for _, field := range list.List {
		unnamed.List = append(unnamed.List, &ast.Field{Type: field.Type})
		for more := 1; more < len(field.Names); more++ {
			unnamed.List = append(unnamed.List, &ast.Field{Type: field.Type})
		}
	}
	return unnamed
}

func typeText(expression ast.Expr) string {
	ast.Inspect(expression, func(node ast.Node) bool {
		if function, ok := node.(*ast.FuncType); ok {
			function.Params = withoutNames(function.Params)
			function.Results = withoutNames(function.Results)
		}
		return true
	})
	return types.ExprString(expression)
}

// members describes the fields of a struct or the methods of an interface, also the embedded ones.
func members(list *ast.FieldList) (texts []string) {
	for _, field := range list.List {
		if len(field.Names) == 0 {
			texts = append(texts, typeText(field.Type))
		}
		for _, name := range field.Names {
			texts = append(texts, name.Name+" "+typeText(field.Type))
		}
	}
	return texts
}

func printType(subject string, definition ast.Expr) {
	fmt.Println(subject)
	switch definition := definition.(type) {
	case *ast.StructType:
		for _, field := range members(definition.Fields) {
			fmt.Println(subject, "has", field)
		}
	case *ast.InterfaceType:
		for _, method := range members(definition.Methods) {
			fmt.Println(subject, "has", method)
			fmt.Println(subject, "requires", method)
		}
	default:
		fmt.Println(subject, "is", typeText(definition))
	}
}

func printFunction(prefix string, function *ast.FuncDecl) {
	if function.Recv == nil {
		fmt.Println(prefix+function.Name.Name, "is", typeText(function.Type))
		return
	}
	receiver := strings.TrimPrefix(typeText(function.Recv.List[0].Type), "*")
	if ast.IsExported(receiver) {
		fmt.Println(prefix+receiver, "has", function.Name.Name, typeText(function.Type))
	}
}

func printValues(prefix string, values *ast.ValueSpec) {
	for position, name := range values.Names {
		fmt.Println(prefix + name.Name)
		if values.Type != nil {
			fmt.Println(prefix+name.Name, "is", typeText(values.Type))
		}
		if position < len(values.Values) {
			if literal, ok := values.Values[position].(*ast.BasicLit); ok {
				fmt.Println(prefix+name.Name, "equals", literal.Value)
			}
		}
	}
}

func printFile(path string) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
	if err != nil {
		log.Fatal(err)
	}
	ast.FileExports(file)
	prefix := "go " + file.Name.Name + "."
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			printFunction(prefix, node)
		case *ast.TypeSpec:
			printType(prefix+node.Name.Name, node.Type)
		case *ast.ValueSpec:
			printValues(prefix, node)
		default:
			return true
		}
		return false
	})
}

func main() {
	for _, folder := range os.Args[1:] {
		paths, err := filepath.Glob(filepath.Join(folder, "*.go"))
		if err != nil {
			log.Fatal(err)
		}
		for _, path := range paths {
			if !strings.HasSuffix(path, "_test.go") {
				printFile(path)
			}
		}
	}
}
