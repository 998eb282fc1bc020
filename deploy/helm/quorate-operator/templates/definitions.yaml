{{- /* A definition of Strimzi, or of another release, stays as it is. `helm template` cannot see those. */}}
{{- if .Values.definitions }}
{{- range $path, $_ := .Files.Glob "definitions/*.yaml" }}
{{- $text := $.Files.Get $path }}
{{- $old := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" (fromYaml $text).metadata.name }}
{{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old }}
{{- $namespace := dig "metadata" "annotations" "meta.helm.sh/release-namespace" "" $old }}
{{- if or (not $old) (and (eq $release $.Release.Name) (eq $namespace $.Release.Namespace)) }}
---
{{ $text }}
{{- end }}
{{- end }}
{{- end }}
