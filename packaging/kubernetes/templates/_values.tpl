{{/* Returns the effective values as JSON: the given ones, else the installed state, else the defaults. */}}
{{- define "grainkeeper.values" -}}
  {{- $v := deepCopy .Values.AsMap -}}

  {{- /* With --reuse-values, Helm passes the defaults of the installed chart, which lack newer keys. */ -}}
  {{- $defaults := .Files.Get "files/defaults.yaml" | fromYaml -}}
  {{- if and (hasKey $v "env") (hasKey $v "priorityClassName") -}}
    {{- /* Helm has applied these defaults, so a missing one was removed with null. */ -}}
    {{- range list "resources" "podSecurityContext" }}{{ $_ := set $defaults . dict }}{{ end -}}
  {{- end -}}
  {{- $_ := include "grainkeeper.fill" (list $v $defaults) -}}

  {{- $_ = required "name the servers' image: --set image=NAME:TAG" $v.image -}}
  {{- $_ = set $v "name" (include "grainkeeper.name" .) -}}
  {{- $_ = set $v "secretName" ($v.secretName | default $v.name) -}}
  {{- $_ = set $v "certificate" (empty $v.tls.secretName | ternary "/etc/grainkeeper/server.pem" "/etc/tls/tls.crt") -}}
  {{- $_ = set $v "authority" (empty $v.tls.secretName | ternary "/etc/grainkeeper/ca.pem" "/etc/tls/ca.crt") -}}

  {{- $map := lookup "v1" "ConfigMap" .Release.Namespace $v.name -}}
  {{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $v.name -}}
  {{- $_ = include "grainkeeper.count" (list $v $map $set .Release.Namespace) -}}
  {{- $_ = set $v "clusterId" (dig "data" "GRAINKEEPER_CLUSTERID" "grainkeeper" $map) -}}
  {{- if kindIs "invalid" $v.plaintext -}}
    {{- $inLine := dig "data" "GRAINKEEPER_SERVER_0" "" $map | contains ";" -}}
    {{- $inKey := dig "data" "GRAINKEEPER_CLIENTPORT" "" $map | atoi | ne 0 -}}
    {{- $_ = set $v "plaintext" (or (empty $map) $inLine $inKey) -}}
  {{- end -}}
  {{- if kindIs "invalid" $v.revocation -}}
    {{- $state := dig "metadata" "annotations" "grainkeeper/revocation" "" $map -}}
    {{- $_ = set $v "revocation" (eq $state "true") -}}
  {{- end -}}

  {{- $claim := dig "spec" "volumeClaimTemplates" (list dict) $set | first -}}
  {{- $last := dig "metadata" "annotations" "grainkeeper/storage" "{}" $map | fromJson -}}
  {{- $size := dig "spec" "resources" "requests" "storage" ($last.size | default "10Gi") $claim -}}
  {{- $_ = set $v.storage "size" ($v.storage.size | default $size) -}}
  {{- if kindIs "invalid" $v.storage.className -}}
    {{- $_ = set $v.storage "className" (dig "spec" "storageClassName" $last.className $claim) -}}
  {{- end -}}
  {{- $_ = include "grainkeeper.transition" (list $v $map $set .Release.Namespace) -}}
  {{- toJson $v -}}
{{- end -}}

{{/*
Sets ownLabel and settingsInPods, which pods and overlays of 0.6.0 do not expect. Also sets shared: the installed
settings, if pods still read them from the ConfigMap.
*/}}
{{- define "grainkeeper.transition" -}}
  {{- $v := index . 0 }}{{ $map := index . 1 }}{{ $set := index . 2 }}{{ $namespace := index . 3 -}}
  {{- $isNew := and $v.isConnected (not $map) (not $set) -}}
  {{- $last := dig "metadata" "annotations" dict $map -}}
  {{- $installed := dict -}}
  {{- range $key, $value := $map.data -}}
    {{- if not (regexMatch "^GRAINKEEPER_SERVER_[0-9]+$" $key) }}{{ $_ := set $installed $key $value }}{{ end -}}
  {{- end -}}
  {{- $isLabelled := true }}{{ $isUnedited := false -}}
  {{- $pods := list (dig "spec" "template" dict $set) -}}
  {{- range until (int $v.installed) -}}
    {{- $pods = lookup "v1" "Pod" $namespace (printf "%s-%d" $v.name .) | append $pods -}}
  {{- end -}}
  {{- range compact $pods -}}
    {{- if not (dig "metadata" "labels" "grainkeeper/ensemble" "" .) }}{{ $isLabelled = false }}{{ end -}}
    {{- with dig "metadata" "annotations" "checksum/settings" "" . -}}
      {{- $_ := set $v "shared" $installed -}}
      {{- if eq . (toYaml $installed | sha256sum) }}{{ $isUnedited = true }}{{ end -}}
    {{- end -}}
  {{- end -}}

  {{- $_ := set $v "isEdited" (not (or $isUnedited (empty $v.shared))) -}}
  {{- $_ = set $v "isDown" (and (not (empty $set)) (not (dig "status" "readyReplicas" 0 $set))) -}}
  {{- if kindIs "invalid" $v.ownLabel -}}
    {{- $_ := set $v "ownLabel" (and $isLabelled (or $isNew (eq (get $last "grainkeeper/ownLabel") "true"))) -}}
  {{- else if and $v.ownLabel (not $isLabelled) -}}
    {{- fail "ownLabel would hide the present pods: first upgrade without it, and wait for the rollout" -}}
  {{- end -}}
  {{- if kindIs "invalid" $v.settingsInPods -}}
    {{- /*
    The settings move at their first change. Only an installed ConfigMap shows whether a user or a post-renderer
    edits it, and the pods would lose such keys. Without a ready pod, a correction must reach all pods at once.
    */ -}}
    {{- $changes := ne (toYaml $installed) (include "grainkeeper.settings" $v) -}}
    {{- $moves := and $isUnedited $changes (not $v.isDown) -}}
    {{- $_ := set $v "settingsInPods" (or $moves (eq (get $last "grainkeeper/settingsInPods") "true")) -}}
  {{- end -}}
{{- end -}}

{{/* Adds the missing keys of a map. Unlike merge, it keeps false and 0. */}}
{{- define "grainkeeper.fill" -}}
  {{- $given := first . -}}
  {{- range $key, $default := last . -}}
    {{- if not (hasKey $given $key) -}}
      {{- $_ := set $given $key $default -}}
    {{- else if and (kindIs "map" $default) (kindIs "map" (get $given $key)) -}}
      {{- include "grainkeeper.fill" (list (get $given $key) $default) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{/*
Returns the name of the objects. Up to 0.5.0, every release named them and its Secret "grainkeeper". Without a
connection to a cluster, which an empty result of lookup shows, the release may be one of those.
*/}}
{{- define "grainkeeper.name" -}}
  {{- $namespace := .Release.Namespace -}}
  {{- $installed := "" -}}
  {{- $maps := lookup "v1" "ConfigMap" $namespace "" -}}
  {{- range $maps.items -}}
    {{- $owner := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . -}}
    {{- $isList := eq .metadata.name (print (dig "metadata" "labels" "grainkeeper/ensemble" "" .) "-servers") -}}
    {{- if and (eq $owner $.Release.Name) (dig "data" "GRAINKEEPER_SERVER_0" "" .) (not $isList) -}}
      {{- if or (not $installed) (eq .metadata.name ($.Values.name | default $.Release.Name)) -}}
        {{- $installed = .metadata.name -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- $name := .Values.name | default $installed | default (empty $maps | ternary "grainkeeper" .Release.Name) -}}
  {{- if and $installed (ne $name $installed) -}}
    {{- fail (printf "name must stay %s, because the volumes have that name" $installed) -}}
  {{- end -}}
  {{- if not (or .Values.name $installed .Values.secretName (lookup "v1" "Secret" $namespace $name)) -}}
    {{- $isTaken := lookup "v1" "ConfigMap" $namespace "grainkeeper" -}}
    {{- if and (lookup "v1" "Secret" $namespace "grainkeeper") (not $isTaken) }}{{ $name = "grainkeeper" }}{{ end -}}
  {{- end -}}
  {{- /*
  A parent from "helm create" may give its Service the same name, and Helm lets one replace the other. The empty block
  recognizes such a parent by one of its helpers.
  */ -}}
  {{- if and $maps (eq $name .Release.Name) (not (or .Values.name $installed)) -}}
    {{- range splitList "/charts/" .Template.BasePath | initial -}}
      {{- $helper := contains . $name | ternary (printf "{{ block \"%s.chart\" . }}{{ end }}" .) "" -}}
      {{- if ne (tpl (print "-" $helper) $) "-" -}}
        {{- $remedy := printf "set %s.name to another name, or to %s if it has none" $.Chart.Name $name -}}
        {{- fail (printf "the chart %s probably has its own Service %s: %s" . $name $remedy) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- if not (regexMatch "^[a-z]([-a-z0-9]{0,43}[a-z0-9])?$" $name) -}}
    {{- fail (printf "%q needs at most 45 of a-z, 0-9 and -, with a letter first: use --set name=NAME" $name) -}}
  {{- end -}}
  {{- $name -}}
{{- end -}}

{{/*
Sets servers, founders, and installed (the present number of servers). Only founders are voters in the server lines:
if restarts changed the voters, the old and the new list could each have a majority.
*/}}
{{- define "grainkeeper.count" -}}
  {{- $v := index . 0 }}{{ $map := index . 1 }}{{ $set := index . 2 }}{{ $namespace := index . 3 -}}
  {{- $lines := 0 }}{{ $voters := 0 }}{{ $volumes := 0 -}}
  {{- range $key, $line := $map.data -}}
    {{- if regexMatch "^GRAINKEEPER_SERVER_[0-9]+$" $key -}}
      {{- $lines = add1 $lines -}}
      {{- if not (contains ":observer" $line) }}{{ $voters = add1 $voters }}{{ end -}}
    {{- end -}}
  {{- end -}}
  {{- /* The result is empty only without a connection to a cluster. */ -}}
  {{- $claims := lookup "v1" "PersistentVolumeClaim" $namespace "" -}}
  {{- $_ := set $v "isConnected" (not (empty $claims)) -}}
  {{- range $claims.items -}}
    {{- if regexMatch (printf "^data-%s-[0-9]+$" $v.name) .metadata.name -}}
      {{- $owner := dig "metadata" "labels" "app.kubernetes.io/name" $v.name . -}}
      {{- if and (ne $owner $v.name) (not (or $map $set)) -}}
        {{- $remedy := "use --set name=NAME, or remove its label app.kubernetes.io/name" -}}
        {{- fail (printf "the claim %s belongs to %s: %s" .metadata.name $owner $remedy) -}}
      {{- end -}}
      {{- $volumes = splitList "-" .metadata.name | last | atoi | add1 | max $volumes -}}
    {{- end -}}
  {{- end -}}

  {{- /* A stopped server may still vote. */ -}}
  {{- $last := dig "metadata" "annotations" "grainkeeper/servers" "0" $map | atoi -}}
  {{- $installed := max $voters $last (min $lines $volumes) (dig "spec" "replicas" 0 $set) -}}
  {{- $isNew := not (or $set $volumes) -}}
  {{- $servers := $v.servers | default (ternary $last $installed $isNew) | default 3 | int -}}
  {{- if $isNew }}{{ $installed = 0 }}{{ $voters = 0 }}{{ end -}}
  {{- if and $volumes (not $map) (not (and $v.servers $v.founders)) (or (ne $volumes 3) (ne $servers 3)) -}}
    {{- fail (printf "volumes of %d servers exist: set servers and founders as before, or delete them" $volumes) -}}
  {{- end -}}
  {{- $founders := $voters | default $v.founders | default (empty $claims | ternary 3 $servers) | min $servers -}}
  {{- if and (eq $founders 1) (gt $servers 1) -}}
    {{- fail "a single server cannot grow: restore its backup into a new release" -}}
  {{- end -}}
  {{- $_ = set $v "installed" $installed -}}
  {{- $_ = set $v "servers" $servers -}}
  {{- $_ = set $v "founders" $founders -}}
{{- end -}}

{{/* Returns the server lines as YAML. */}}
{{- define "grainkeeper.lines" -}}
# These lines have no client port, because Curator would use it instead of the Service.
{{- range until (int .servers) }}
{{- $role := lt . (int $.founders) | ternary "participant" "observer" }}
GRAINKEEPER_SERVER_{{ . }}: {{ $.name }}-{{ . }}.{{ $.name }}-servers:2888:3888:{{ $role }}
{{- end }}
{{- end -}}

{{/* Returns the servers' variables as YAML, without the server lines. */}}
{{- define "grainkeeper.settings" -}}
  {{- $fixed := dict
    "DATADIR" "/var/lib/grainkeeper"
    "SECRETFILE" "/etc/grainkeeper/secret"
    "CLIENTPORT" (ternary "2181" "" .plaintext)
    "SECURECLIENTPORT" "2281"
    "QUORUMLISTENONALLIPS" "true"
    "RECONFIGENABLED" "true"
    "EXPLICITFOUNDING" "true"
    "ADMIN_SERVERADDRESS" "0.0.0.0" -}}
  {{- $all := dict
    "CLUSTERID" .clusterId
    "SSLQUORUM" "true"
    "SSL_QUORUM_KEYSTORE_LOCATION" .certificate
    "SSL_QUORUM_TRUSTSTORE_LOCATION" .authority
    "SSL_KEYSTORE_LOCATION" .certificate
    "SSL_TRUSTSTORE_LOCATION" .authority
    "GATEWAY_PORTUNIFICATION" "false"
    "GATEWAY_ORLEANSCLIENTS" "false"
    "X509AUTHENTICATIONPROVIDER_SUPERUSER" "CN=admin" -}}
  {{- if .revocation }}{{ $all = merge $all (dict "SSL_CRL" "true" "SSL_QUORUM_CRL" "true") }}{{ end -}}
  {{- $reserved := "^(ID|SERVER_.*|DYNAMICCONFIGFILE|DATALOGDIR|ADMIN_(SERVERPORT|ENABLESERVER|FORCEHTTPS))$" -}}
  {{- range $key, $value := .settings -}}
    {{- $name := upper $key | replace "." "_" | replace "__" "_" | trimPrefix "ZOOKEEPER_" -}}
    {{- if or (hasKey $fixed $name) (regexMatch $reserved $name) -}}
      {{- fail (printf "the chart decides %s: remove it from settings, and see values.yaml" $key) -}}
    {{- else if not (kindIs "invalid" $value) -}}
      {{- $_ := set $all $name (kindIs "string" $value | ternary $value (toJson $value)) -}}
    {{- end -}}
  {{- end -}}
  {{- /* Otherwise the admin port would show nodes without a certificate. */ -}}
  {{- $own := print (keys $all) (toJson .env | upper) | regexMatch "ENFORCE_+AUTH|REQUIRECLIENTSASL" -}}
  {{- $isOptional := or (ne (lower ($all.SSL_CLIENTAUTH | default "need")) "need")
    (ne $all.GATEWAY_PORTUNIFICATION "false") -}}
  {{- $isLocal := get $all "CLIENTPORTADDRESS" | regexMatch "^(127[.]|localhost$|::1$)" -}}
  {{- if not (or .plaintext $own $isOptional) -}}
    {{- $all = merge $all (dict "ENFORCE_AUTH_ENABLED" "true" "ENFORCE_AUTH_SCHEMES" "x509") -}}
  {{- else if and $isLocal (not (or $own $isOptional)) -}}
    {{- $all = merge $all (dict "ADMIN_REMOTEREADS" "false") -}}
  {{- end -}}
  {{- $variables := dict -}}
  {{- range list $all $fixed -}}
    {{- range $name, $value := . }}{{ $_ := set $variables (print "GRAINKEEPER_" $name) $value }}{{ end -}}
  {{- end -}}
  {{- toYaml $variables -}}
{{- end -}}
