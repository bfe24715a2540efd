{{- $image := required "name the servers' image: --set image=NAME:TAG" .Values.image -}}
{{ regexReplaceAllLiteral "image: .*" (.Files.Get "grainkeeper.yaml") (printf "image: %q" $image) }}
