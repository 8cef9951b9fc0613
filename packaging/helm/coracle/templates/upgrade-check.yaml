{{- /*
Refuses values that would damage a running cluster. Pods that are not ready may still be members, as during an outage.
Without a cluster, as in 'helm template', lookup finds nothing.
*/}}
{{- $replicas := include "coracle.replicas" . | atoi }}
{{- $initial := include "coracle.initialShards" . | atoi }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if regexMatch "^coracle(-shard-[0-9]+)?$" .metadata.name }}
{{- $ready := dig "status" "readyReplicas" 0 . | int }}
{{- if gt $ready $replicas }}
{{- fail (printf "nodes.replicas=%d would stop nodes of the StatefulSet %s, which has %d ready pods. Pass all your values to 'helm upgrade'. To shrink a shard, first run 'kvctl member remove' for its last nodes." $replicas .metadata.name $ready) }}
{{- end }}
{{- if and (gt (int .spec.replicas) $replicas) (not $.Values.nodes.allowShrink) }}
{{- fail (printf "nodes.replicas=%d would stop nodes of the StatefulSet %s, which has %d replicas. Pass all your values to 'helm upgrade'. To shrink a shard, first run 'kvctl member remove' for its last nodes, then add '--set nodes.allowShrink=true'." $replicas .metadata.name (int .spec.replicas)) }}
{{- end }}
{{- /* Kubernetes refuses these two changes as well, but only after Helm has applied the other objects. */}}
{{- $claim := (first .spec.volumeClaimTemplates).spec }}
{{- $size := $claim.resources.requests.storage }}
{{- if ne (include "coracle.bytes" $size) (include "coracle.bytes" $.Values.nodes.storage) }}
{{- fail (printf "nodes.storage=%s differs from the %s of the StatefulSet %s, which Kubernetes can't change. Pass all your values to 'helm upgrade'. To grow the volumes, patch each volume claim, run 'kubectl -n %s delete statefulset %s --cascade=orphan', and upgrade again." $.Values.nodes.storage $size .metadata.name $.Release.Namespace .metadata.name) }}
{{- end }}
{{- $class := $claim.storageClassName | default "" }}
{{- if ne $class ($.Values.nodes.storageClass | default "") }}
{{- fail (printf "The StatefulSet %s can't change its storage class. Set nodes.storageClass=%q. To use another class, restore a backup into a new cluster." .metadata.name $class) }}
{{- end }}
{{- end }}
{{- if eq .metadata.name "coracle" }}
{{- $created := 1 }}
{{- range (first .spec.template.spec.containers).env }}
{{- if eq .name "KVD_SHARDS" }}{{ $created = atoi .value }}{{ end }}
{{- end }}
{{- if gt $initial $created }}
{{- fail (printf "initialShards=%d applies only to a new cluster, and this one has initialShards=%d. To grow it, raise only shards, and run 'kvctl shard add'." $initial $created) }}
{{- end }}
{{- end }}
{{- if regexMatch "^coracle-shard-[0-9]+$" .metadata.name }}
{{- $shard := trimPrefix "coracle-shard-" .metadata.name | atoi }}
{{- if ge $shard (int $.Values.shards) }}
{{- fail (printf "shards=%d leaves out the StatefulSet %s, which may hold data. Pass all your values to Helm. To shrink the cluster, first run 'kvctl shard remove %d', then 'kubectl -n %s delete statefulset,pdb %s'." (int $.Values.shards) .metadata.name $shard $.Release.Namespace .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* The services select a label that the pods of chart 1.1.0 lack, and would lose all nodes until the rollout. */}}
{{- $unlabelled := list }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $isNode := and (regexMatch "^coracle(-shard-[0-9]+)?$" (get $labels "app.kubernetes.io/name")) (eq (get $labels "app.kubernetes.io/component") "node") }}
{{- if and $isNode (ne (get $labels "app.kubernetes.io/part-of") "coracle") }}{{ $unlabelled = append $unlabelled .metadata.name }}{{ end }}
{{- end }}
{{- if and $unlabelled .Release.IsUpgrade }}
{{- fail (printf "The services would lose the running nodes. First run 'kubectl -n %s label --overwrite pods %s app.kubernetes.io/part-of=coracle'." .Release.Namespace (join " " $unlabelled)) }}
{{- end }}
