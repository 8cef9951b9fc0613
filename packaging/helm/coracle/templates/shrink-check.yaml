{{- /*
Refuses to delete the StatefulSet of a shard that is in use. After 'kvctl shard remove', a shard's pods are no longer ready.
Without a cluster, as in 'helm template', lookup finds nothing.
*/}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if regexMatch "^coracle-shard-[0-9]+$" .metadata.name }}
{{- $shard := trimPrefix "coracle-shard-" .metadata.name | atoi }}
{{- if and (ge $shard (int $.Values.shards)) (dig "status" "readyReplicas" 0 .) }}
{{- fail (printf "shards=%d would delete the StatefulSet %s, which has ready pods. Pass all your values to 'helm upgrade'. To shrink the cluster, first run 'kvctl shard remove %d' and wait until those pods are not ready." (int $.Values.shards) .metadata.name $shard) }}
{{- end }}
{{- end }}
{{- end }}
