# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusters.tidemill.dev
spec:
  conversion:
    strategy: None
  group: tidemill.dev
  names:
    categories:
    - tidemill
    kind: Cluster
    listKind: ClusterList
    plural: clusters
    shortNames:
    - tmc
    singular: cluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=='ClientsAuthenticated')].reason
      name: Access
      type: string
    - jsonPath: .status.replicas
      name: Brokers
      type: integer
    - jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.clusterId
      name: Cluster-Id
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A Tidemill cluster: metadata quorum, bookies and brokers."
        properties:
          spec:
            description: A Tidemill cluster.
            properties:
              access:
                description: Which namespaces may use the Cluster.
                properties:
                  topicNamespaces:
                    description: >-
                      Other namespaces whose Topics, ConsumerGroups and Exchanges may refer to this
                      Cluster. `*` allows all.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                type: object
              architectures:
                description: |-
                  CPU architectures that the image supports, such as amd64 and arm64. Pods run only on such nodes. Without `image`, a new Cluster
                  defaults to those of the operator's image.
                items:
                  maxLength: 7
                  pattern: ^(amd64|arm64|ppc64le|riscv64|s390x)$
                  type: string
                maxItems: 8
                type: array
              backups:
                description: >-
                  Scheduled backups of the metadata. With `offload`, each run also verifies that
                  the bucket can be restored.
                properties:
                  claimName:
                    description: >-
                      Name of your own PersistentVolumeClaim for the backup files, which outlives the
                      Cluster. Required without `spec.offload`.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  keep:
                    description: Number of backup files to keep. Defaults to 24.
                    format: int32
                    maximum: 10000
                    minimum: 1
                    type: integer
                  resources:
                    description: >-
                      CPU and memory of the containers that back up, verify and restore. Defaults to
                      the limits of `spec.meta.resources`.
                    properties:
                      limits: &template-limits {"additionalProperties":{"maxLength":24,"pattern":"^[0-9]{1,18}(\\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$","type":"string"},"description":"Resource limits, such as `cpu` and `memory`.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"a resource must be cpu, memory, ephemeral-storage, hugepages-SIZE or DOMAIN/NAME","rule":"self.all(k, k.matches('^(cpu|memory|ephemeral-storage|hugepages-.+|.+/.+)$'))"},{"message":"memory must be at least 4Mi: write 512Mi, not 512 or 512m","rule":"!('memory' in self) || self['memory'] == '0' || !isQuantity('4Mi') || !isQuantity(self['memory']) || quantity('4Mi').compareTo(quantity(self['memory'])) <= 0"}]}
                      requests: &template-requests {"additionalProperties":{"maxLength":24,"pattern":"^[0-9]{1,18}(\\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$","type":"string"},"description":"Resource requests, such as `cpu` and `memory`.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"a resource must be cpu, memory, ephemeral-storage, hugepages-SIZE or DOMAIN/NAME","rule":"self.all(k, k.matches('^(cpu|memory|ephemeral-storage|hugepages-.+|.+/.+)$'))"}]}
                    type: object
                    x-kubernetes-validations:
                    - message: a request must not exceed its limit
                      rule: "!has(self.requests) || !has(self.limits) || self.requests.all(k, !(k in self.limits) || !isQuantity(self.requests[k]) || !isQuantity(self.limits[k]) || quantity(self.requests[k]).compareTo(quantity(self.limits[k])) <= 0)"
                  schedule:
                    description: When to run, in the syntax of a CronJob and in UTC, such as `*/15 * * * *`.
                    maxLength: 128
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a cron schedule in UTC with five fields, such as */15 * * * *, or a
                        name such as @hourly
                      rule: >-
                        self.matches(r'^(@(yearly|annually|monthly|weekly|daily|midnight|hourly|every
                        ([0-9.]+[nuµm]?[smh])+)|(?i:\s*([*?]|(0*[1-5]?[0-9])(-(0*[1-5]?[0-9]))?)(/0*[1-9][0-9]*)?(,+([*?]|(0*[1-5]?[0-9])(-(0*[1-5]?[0-9]))?)(/0*[1-9][0-9]*)?)*,*\s+([*?]|(0*(1?[0-9]|2[0-3]))(-(0*(1?[0-9]|2[0-3])))?)(/0*[1-9][0-9]*)?(,+([*?]|(0*(1?[0-9]|2[0-3]))(-(0*(1?[0-9]|2[0-3])))?)(/0*[1-9][0-9]*)?)*,*\s+([*?]|(0*([1-9]|[12][0-9]|3[01]))(-(0*([1-9]|[12][0-9]|3[01])))?)(/0*[1-9][0-9]*)?(,+([*?]|(0*([1-9]|[12][0-9]|3[01]))(-(0*([1-9]|[12][0-9]|3[01])))?)(/0*[1-9][0-9]*)?)*,*\s+([*?]|(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)(-(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec))?)(/0*[1-9][0-9]*)?(,+([*?]|(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)(-(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec))?)(/0*[1-9][0-9]*)?)*,*\s+([*?]|(0*[0-6]|sun|mon|tue|wed|thu|fri|sat)(-(0*[0-6]|sun|mon|tue|wed|thu|fri|sat))?)(/0*[1-9][0-9]*)?(,+([*?]|(0*[0-6]|sun|mon|tue|wed|thu|fri|sat)(-(0*[0-6]|sun|mon|tue|wed|thu|fri|sat))?)(/0*[1-9][0-9]*)?)*,*\s*))$')
                  template:
                    description: Additions to their pods.
                    properties:
                      affinity: &template-affinity {"description":"Affinity, as in a pod. It applies together with the operator's own rules.","type":"object","x-kubernetes-preserve-unknown-fields":true}
                      annotations: &template-annotations {"additionalProperties":{"maxLength":1024,"type":"string"},"description":"Additional pod annotations.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/","messageExpression":"'%s: a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/'.format([self.filter(k, !(k.matches('(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))[0]])","rule":"self.all(k, k.matches('(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))"}]}
                      env: &template-env {"description":"Additional environment variables of Tidemill's container, as in a pod. Use `spec.config` instead of `TIDEMILL_*` variables.","items":{"properties":{"name":{"maxLength":253,"minLength":1,"type":"string","x-kubernetes-validations":[{"message":"must not start with TIDEMILL_: set the key in spec.config","rule":"!self.startsWith('TIDEMILL_')"}]},"value":{"type":"string"},"valueFrom":{"properties":{"configMapKeyRef":{"properties":{"key":{"type":"string"},"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["key","name"],"type":"object"},"fieldRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"}},"required":["fieldPath"],"type":"object"},"resourceFieldRef":{"properties":{"containerName":{"type":"string"},"divisor":{"x-kubernetes-preserve-unknown-fields":true},"resource":{"type":"string"}},"required":["resource"],"type":"object"},"secretKeyRef":{"properties":{"key":{"type":"string"},"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["key","name"],"type":"object"}},"type":"object"}},"required":["name"],"type":"object","x-kubernetes-validations":[{"message":"value and valueFrom are mutually exclusive","rule":"!has(self.valueFrom) || !has(self.value) || size(self.value) == 0"}]},"maxItems":64,"type":"array","x-kubernetes-validations":[{"message":"each entry must have another name","rule":"self.all(a, !has(a.name) || self.exists_one(b, has(b.name) && a.name == b.name))"}]}
                      fixedUser: &template-fixedUser {"description":"Whether the pods run as user and group 65532, which is the default. Set it to false if the platform assigns them, as OpenShift does.","type":"boolean"}
                      labels: &template-labels {"additionalProperties":{"maxLength":63,"type":"string","x-kubernetes-validations":[{"message":"must consist of letters, digits, '-', '_' and '.', and start and end with a letter or digit","rule":"self.matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')"}]},"description":"Additional pod labels. They cannot override the operator's labels.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/","messageExpression":"'%s: a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/'.format([self.filter(k, !(k.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))[0]])","rule":"self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))"}]}
                      nodeSelector: &template-nodeSelector {"additionalProperties":{"maxLength":63,"type":"string","x-kubernetes-validations":[{"message":"must consist of letters, digits, '-', '_' and '.', and start and end with a letter or digit","rule":"self.matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')"}]},"description":"Labels that a node must have to run the pods.","maxProperties":64,"type":"object","x-kubernetes-validations":[{"message":"a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/","messageExpression":"'%s: a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/'.format([self.filter(k, !(k.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))[0]])","rule":"self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))"}]}
                      priorityClassName: &template-priorityClassName {"description":"Name of the pods' PriorityClass.","maxLength":253,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$","type":"string"}
                      sidecars: &template-sidecars {"description":"Additional containers, as in a pod. They start before Tidemill's container and stop after it.","items":{"properties":{"args":{"items":{"type":"string"},"maxItems":1024,"type":"array"},"command":{"items":{"type":"string"},"maxItems":1024,"type":"array"},"env":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"},"valueFrom":{"properties":{"configMapKeyRef":{"properties":{"key":{"type":"string"},"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["key","name"],"type":"object"},"fieldRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"}},"required":["fieldPath"],"type":"object"},"resourceFieldRef":{"properties":{"containerName":{"type":"string"},"divisor":{"x-kubernetes-preserve-unknown-fields":true},"resource":{"type":"string"}},"required":["resource"],"type":"object"},"secretKeyRef":{"properties":{"key":{"type":"string"},"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["key","name"],"type":"object"}},"type":"object"}},"required":["name"],"type":"object"},"maxItems":1024,"type":"array"},"envFrom":{"items":{"properties":{"configMapRef":{"properties":{"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["name"],"type":"object"},"prefix":{"type":"string"},"secretRef":{"properties":{"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["name"],"type":"object"}},"type":"object"},"maxItems":1024,"type":"array"},"image":{"type":"string"},"imagePullPolicy":{"type":"string"},"lifecycle":{"properties":{"postStart":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"maxItems":1024,"type":"array"}},"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"maxItems":1024,"type":"array"},"path":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"sleep":{"properties":{"seconds":{"maximum":4294967295,"minimum":0,"type":"integer"}},"required":["seconds"],"type":"object"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true}},"required":["port"],"type":"object"}},"type":"object"},"preStop":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"maxItems":1024,"type":"array"}},"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"maxItems":1024,"type":"array"},"path":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"sleep":{"properties":{"seconds":{"maximum":4294967295,"minimum":0,"type":"integer"}},"required":["seconds"],"type":"object"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true}},"required":["port"],"type":"object"}},"type":"object"},"stopSignal":{"type":"string"}},"type":"object"},"livenessProbe":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"maxItems":1024,"type":"array"}},"type":"object"},"failureThreshold":{"maximum":4294967295,"minimum":0,"type":"integer"},"grpc":{"properties":{"port":{"maximum":4294967295,"minimum":0,"type":"integer"},"service":{"type":"string"}},"required":["port"],"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"maxItems":1024,"type":"array"},"path":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"initialDelaySeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"periodSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"successThreshold":{"maximum":4294967295,"minimum":0,"type":"integer"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true}},"required":["port"],"type":"object"},"terminationGracePeriodSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"timeoutSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"}},"type":"object"},"name":{"maxLength":63,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$","type":"string"},"ports":{"items":{"properties":{"containerPort":{"maximum":65535,"minimum":1,"type":"integer"},"hostIP":{"type":"string"},"hostPort":{"maximum":4294967295,"minimum":0,"type":"integer"},"name":{"type":"string"},"protocol":{"type":"string"}},"required":["containerPort"],"type":"object"},"maxItems":1024,"type":"array"},"readinessProbe":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"maxItems":1024,"type":"array"}},"type":"object"},"failureThreshold":{"maximum":4294967295,"minimum":0,"type":"integer"},"grpc":{"properties":{"port":{"maximum":4294967295,"minimum":0,"type":"integer"},"service":{"type":"string"}},"required":["port"],"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"maxItems":1024,"type":"array"},"path":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"initialDelaySeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"periodSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"successThreshold":{"maximum":4294967295,"minimum":0,"type":"integer"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true}},"required":["port"],"type":"object"},"terminationGracePeriodSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"timeoutSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"}},"type":"object"},"resizePolicy":{"items":{"properties":{"resourceName":{"type":"string"},"restartPolicy":{"type":"string"}},"required":["resourceName","restartPolicy"],"type":"object"},"maxItems":1024,"type":"array"},"resources":{"properties":{"claims":{"items":{"properties":{"name":{"type":"string"},"request":{"type":"string"}},"required":["name"],"type":"object"},"maxItems":1024,"type":"array"},"limits":{"additionalProperties":{"x-kubernetes-preserve-unknown-fields":true},"maxProperties":1024,"type":"object"},"requests":{"additionalProperties":{"x-kubernetes-preserve-unknown-fields":true},"maxProperties":1024,"type":"object"}},"type":"object"},"restartPolicy":{"enum":["Always"],"type":"string"},"securityContext":{"properties":{"allowPrivilegeEscalation":{"type":"boolean"},"appArmorProfile":{"properties":{"localhostProfile":{"type":"string"},"type":{"type":"string"}},"required":["type"],"type":"object"},"capabilities":{"properties":{"add":{"items":{"type":"string"},"maxItems":1024,"type":"array"},"drop":{"items":{"type":"string"},"maxItems":1024,"type":"array"}},"type":"object"},"privileged":{"type":"boolean"},"procMount":{"type":"string"},"readOnlyRootFilesystem":{"type":"boolean"},"runAsGroup":{"maximum":4294967295,"minimum":0,"type":"integer"},"runAsNonRoot":{"type":"boolean"},"runAsUser":{"maximum":4294967295,"minimum":0,"type":"integer"},"seLinuxOptions":{"properties":{"level":{"type":"string"},"role":{"type":"string"},"type":{"type":"string"},"user":{"type":"string"}},"type":"object"},"seccompProfile":{"properties":{"localhostProfile":{"type":"string"},"type":{"type":"string"}},"required":["type"],"type":"object"},"windowsOptions":{"properties":{"gmsaCredentialSpec":{"type":"string"},"gmsaCredentialSpecName":{"type":"string"},"hostProcess":{"type":"boolean"},"runAsUserName":{"type":"string"}},"type":"object"}},"type":"object"},"startupProbe":{"properties":{"exec":{"properties":{"command":{"items":{"type":"string"},"maxItems":1024,"type":"array"}},"type":"object"},"failureThreshold":{"maximum":4294967295,"minimum":0,"type":"integer"},"grpc":{"properties":{"port":{"maximum":4294967295,"minimum":0,"type":"integer"},"service":{"type":"string"}},"required":["port"],"type":"object"},"httpGet":{"properties":{"host":{"type":"string"},"httpHeaders":{"items":{"properties":{"name":{"type":"string"},"value":{"type":"string"}},"required":["name","value"],"type":"object"},"maxItems":1024,"type":"array"},"path":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true},"scheme":{"type":"string"}},"required":["port"],"type":"object"},"initialDelaySeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"periodSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"successThreshold":{"maximum":4294967295,"minimum":0,"type":"integer"},"tcpSocket":{"properties":{"host":{"type":"string"},"port":{"x-kubernetes-preserve-unknown-fields":true}},"required":["port"],"type":"object"},"terminationGracePeriodSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"timeoutSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"}},"type":"object"},"stdin":{"type":"boolean"},"stdinOnce":{"type":"boolean"},"terminationMessagePath":{"type":"string"},"terminationMessagePolicy":{"type":"string"},"tty":{"type":"boolean"},"volumeDevices":{"items":{"properties":{"devicePath":{"type":"string"},"name":{"type":"string"}},"required":["devicePath","name"],"type":"object"},"maxItems":1024,"type":"array"},"volumeMounts":{"items":{"properties":{"mountPath":{"type":"string"},"mountPropagation":{"type":"string"},"name":{"maxLength":63,"type":"string"},"readOnly":{"type":"boolean"},"recursiveReadOnly":{"type":"string"},"subPath":{"type":"string"},"subPathExpr":{"type":"string"}},"required":["mountPath","name"],"type":"object"},"maxItems":32,"type":"array"},"workingDir":{"type":"string"}},"required":["name"],"type":"object","x-kubernetes-validations":[{"message":"image is required","rule":"has(self.image) && size(self.image) > 0"}]},"maxItems":8,"type":"array","x-kubernetes-validations":[{"message":"each entry must have another name","rule":"self.all(a, !has(a.name) || self.exists_one(b, has(b.name) && a.name == b.name))"}]}
                      tolerations: &template-tolerations {"description":"Tolerations of the pods.","items":{"description":"A tolerated taint.","properties":{"effect":{"description":"Effect to match: NoSchedule, PreferNoSchedule or NoExecute. Defaults to all effects.","maxLength":16,"pattern":"^(NoSchedule|PreferNoSchedule|NoExecute)$","type":"string"},"key":{"description":"Key of the taint. Omit it, with the operator Exists, to match all keys.","maxLength":316,"type":"string","x-kubernetes-validations":[{"message":"must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/","rule":"self == '' || self.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')"}]},"operator":{"description":"How the value is compared: Exists or Equal.","maxLength":6,"pattern":"^(Exists|Equal)$","type":"string"},"tolerationSeconds":{"description":"How long a NoExecute taint is tolerated, in seconds.","format":"int64","maximum":31536000,"minimum":0,"type":"integer"},"value":{"description":"Value of the taint.","maxLength":63,"type":"string"}},"type":"object","x-kubernetes-validations":[{"message":"the operator Exists takes no value, and Equal, the default, requires a key","rule":"has(self.operator) && self.operator == 'Exists' ? !has(self.value) || self.value == '' : has(self.key) && self.key != ''"},{"message":"tolerationSeconds requires the effect NoExecute","rule":"!has(self.tolerationSeconds) || has(self.effect) && self.effect == 'NoExecute'"}]},"maxItems":16,"type":"array"}
                      volumeMounts: &template-volumeMounts {"description":"Mounts of those volumes in Tidemill's container, as in a pod.","items":{"properties":{"mountPath":{"maxLength":512,"minLength":1,"type":"string","x-kubernetes-validations":[{"message":"must be an absolute path outside /data, /etc/tidemill and /backups","rule":"self.startsWith('/') && !self.matches('^/+(data|backups|etc/+tidemill)(/|$)')"}]},"mountPropagation":{"type":"string"},"name":{"maxLength":63,"type":"string"},"readOnly":{"type":"boolean"},"recursiveReadOnly":{"type":"string"},"subPath":{"type":"string"},"subPathExpr":{"type":"string"}},"required":["mountPath","name"],"type":"object"},"maxItems":32,"type":"array","x-kubernetes-validations":[{"message":"each entry must have another mountPath","rule":"self.all(a, !has(a.mountPath) || self.exists_one(b, has(b.mountPath) && a.mountPath == b.mountPath))"}]}
                      volumes: &template-volumes {"description":"Additional volumes, as in a pod.","items":{"properties":{"awsElasticBlockStore":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"azureDisk":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"azureFile":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"cephfs":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"cinder":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"configMap":{"properties":{"defaultMode":{"maximum":4294967295,"minimum":0,"type":"integer"},"items":{"items":{"properties":{"key":{"type":"string"},"mode":{"maximum":4294967295,"minimum":0,"type":"integer"},"path":{"type":"string"}},"required":["key","path"],"type":"object"},"maxItems":1024,"type":"array"},"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["name"],"type":"object"},"csi":{"properties":{"driver":{"type":"string"},"fsType":{"type":"string"},"nodePublishSecretRef":{"properties":{"name":{"type":"string"}},"required":["name"],"type":"object"},"readOnly":{"type":"boolean"},"volumeAttributes":{"additionalProperties":{"maxLength":32768,"type":"string"},"maxProperties":1024,"type":"object"}},"required":["driver"],"type":"object"},"downwardAPI":{"properties":{"defaultMode":{"maximum":4294967295,"minimum":0,"type":"integer"},"items":{"items":{"properties":{"fieldRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"}},"required":["fieldPath"],"type":"object"},"mode":{"maximum":4294967295,"minimum":0,"type":"integer"},"path":{"type":"string"},"resourceFieldRef":{"properties":{"containerName":{"type":"string"},"divisor":{"x-kubernetes-preserve-unknown-fields":true},"resource":{"type":"string"}},"required":["resource"],"type":"object"}},"required":["path"],"type":"object"},"maxItems":1024,"type":"array"}},"type":"object"},"emptyDir":{"properties":{"medium":{"type":"string"},"sizeLimit":{"x-kubernetes-preserve-unknown-fields":true}},"type":"object"},"ephemeral":{"properties":{"volumeClaimTemplate":{"properties":{"metadata":{"properties":{"annotations":{"additionalProperties":{"maxLength":32768,"type":"string"},"maxProperties":1024,"type":"object"},"labels":{"additionalProperties":{"maxLength":32768,"type":"string"},"maxProperties":1024,"type":"object"}},"type":"object"},"spec":{"properties":{"accessModes":{"items":{"type":"string"},"maxItems":1024,"type":"array"},"dataSource":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"}},"required":["kind","name"],"type":"object"},"dataSourceRef":{"properties":{"apiGroup":{"type":"string"},"kind":{"type":"string"},"name":{"type":"string"},"namespace":{"type":"string"}},"required":["kind","name"],"type":"object"},"resources":{"properties":{"limits":{"additionalProperties":{"x-kubernetes-preserve-unknown-fields":true},"maxProperties":1024,"type":"object"},"requests":{"additionalProperties":{"x-kubernetes-preserve-unknown-fields":true},"maxProperties":1024,"type":"object"}},"type":"object"},"selector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"enum":["In","NotIn","Exists","DoesNotExist","Gt","Lt"],"type":"string"},"values":{"items":{"type":"string"},"maxItems":1024,"type":"array"}},"required":["key","operator"],"type":"object"},"maxItems":1024,"type":"array"},"matchLabels":{"additionalProperties":{"maxLength":32768,"type":"string"},"maxProperties":1024,"type":"object"}},"type":"object"},"storageClassName":{"type":"string"},"volumeAttributesClassName":{"type":"string"},"volumeMode":{"type":"string"},"volumeName":{"type":"string"}},"type":"object"}},"required":["spec"],"type":"object"}},"type":"object"},"fc":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"flexVolume":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"flocker":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"gcePersistentDisk":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"gitRepo":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"glusterfs":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"hostPath":{"properties":{"path":{"type":"string"},"type":{"type":"string"}},"required":["path"],"type":"object"},"image":{"properties":{"pullPolicy":{"type":"string"},"reference":{"type":"string"}},"type":"object"},"iscsi":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"name":{"maxLength":63,"minLength":1,"pattern":"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$","type":"string","x-kubernetes-validations":[{"message":"the name data is used by the operator","rule":"self != 'data'"}]},"nfs":{"properties":{"path":{"type":"string"},"readOnly":{"type":"boolean"},"server":{"type":"string"}},"required":["path","server"],"type":"object"},"persistentVolumeClaim":{"properties":{"claimName":{"type":"string"},"readOnly":{"type":"boolean"}},"required":["claimName"],"type":"object"},"photonPersistentDisk":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"portworxVolume":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"projected":{"properties":{"defaultMode":{"maximum":4294967295,"minimum":0,"type":"integer"},"sources":{"items":{"properties":{"clusterTrustBundle":{"properties":{"labelSelector":{"properties":{"matchExpressions":{"items":{"properties":{"key":{"type":"string"},"operator":{"enum":["In","NotIn","Exists","DoesNotExist","Gt","Lt"],"type":"string"},"values":{"items":{"type":"string"},"maxItems":1024,"type":"array"}},"required":["key","operator"],"type":"object"},"maxItems":1024,"type":"array"},"matchLabels":{"additionalProperties":{"maxLength":32768,"type":"string"},"maxProperties":1024,"type":"object"}},"type":"object"},"name":{"type":"string"},"optional":{"type":"boolean"},"path":{"type":"string"},"signerName":{"type":"string"}},"required":["path"],"type":"object"},"configMap":{"properties":{"items":{"items":{"properties":{"key":{"type":"string"},"mode":{"maximum":4294967295,"minimum":0,"type":"integer"},"path":{"type":"string"}},"required":["key","path"],"type":"object"},"maxItems":1024,"type":"array"},"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["name"],"type":"object"},"downwardAPI":{"properties":{"items":{"items":{"properties":{"fieldRef":{"properties":{"apiVersion":{"type":"string"},"fieldPath":{"type":"string"}},"required":["fieldPath"],"type":"object"},"mode":{"maximum":4294967295,"minimum":0,"type":"integer"},"path":{"type":"string"},"resourceFieldRef":{"properties":{"containerName":{"type":"string"},"divisor":{"x-kubernetes-preserve-unknown-fields":true},"resource":{"type":"string"}},"required":["resource"],"type":"object"}},"required":["path"],"type":"object"},"maxItems":1024,"type":"array"}},"type":"object"},"secret":{"properties":{"items":{"items":{"properties":{"key":{"type":"string"},"mode":{"maximum":4294967295,"minimum":0,"type":"integer"},"path":{"type":"string"}},"required":["key","path"],"type":"object"},"maxItems":1024,"type":"array"},"name":{"type":"string"},"optional":{"type":"boolean"}},"required":["name"],"type":"object"},"serviceAccountToken":{"properties":{"audience":{"type":"string"},"expirationSeconds":{"maximum":4294967295,"minimum":0,"type":"integer"},"path":{"type":"string"}},"required":["path"],"type":"object"}},"type":"object"},"maxItems":1024,"type":"array"}},"type":"object"},"quobyte":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"rbd":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"scaleIO":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"secret":{"properties":{"defaultMode":{"maximum":4294967295,"minimum":0,"type":"integer"},"items":{"items":{"properties":{"key":{"type":"string"},"mode":{"maximum":4294967295,"minimum":0,"type":"integer"},"path":{"type":"string"}},"required":["key","path"],"type":"object"},"maxItems":1024,"type":"array"},"optional":{"type":"boolean"},"secretName":{"type":"string"}},"type":"object"},"storageos":{"type":"object","x-kubernetes-preserve-unknown-fields":true},"vsphereVolume":{"type":"object","x-kubernetes-preserve-unknown-fields":true}},"required":["name"],"type":"object"},"maxItems":32,"type":"array","x-kubernetes-validations":[{"message":"each entry must have another name","rule":"self.all(a, !has(a.name) || self.exists_one(b, has(b.name) && a.name == b.name))"}]}
                    type: object
                    x-kubernetes-validations:
                    - message: each entry of volumeMounts must have the name of one of the template's volumes
                      rule: "!has(self.volumeMounts) || self.volumeMounts.all(m, !has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name))"
                    - message: each entry of a sidecar's volumeMounts must have the name of a volume of the pod
                      rule: "!has(self.sidecars) || self.sidecars.all(s, !has(s.volumeMounts) || s.volumeMounts.all(m, !has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name) || m.name.matches('^(data|backups|tls|public-tls|metrics-token|kubernetes|oidc-ca|client-ca|offload|offload-ca|mirror-.*)$')))"
                    - message: "sidecars must not use a name of the operator: backup, restore, verify"
                      rule: "!has(self.sidecars) || !self.sidecars.exists(e, has(e.name) && e.name in ['backup','restore','verify'])"
                required:
                - schedule
                type: object
              balance:
                description: Moves stored data to emptier bookies. Overrides the same settings in `config`.
                properties:
                  bytesPerSecond:
                    description: Most that a bookie receives. Defaults to 32Mi. A change restarts the bookies.
                    maxLength: 24
                    pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size of at least 1, and below 8Ei
                      rule: "!isQuantity(self) || quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                  enabled:
                    description: Defaults to true. A change restarts the quorum.
                    type: boolean
                type: object
              bookiePools:
                description: >-
                  Pools of bookies, which store the records. A pool that is removed from the list
                  is drained and then deleted.
                items:
                  description: A group of bookies with the same kind of volume.
                  properties:
                    autoGrow:
                      description: >-
                        Lets the pool grow when its disks fill. `storage.size` and `replicas` are then
                        minimums, and `status.pools` has the current values.
                      properties:
                        maxReplicas:
                          description: Number of bookies up to which the pool grows once its volumes cannot.
                          format: int32
                          maximum: 1000
                          minimum: 1
                          type: integer
                        maxSize:
                          description: >-
                            Size up to which the volumes are expanded, by half at a time, if their
                            StorageClass allows it.
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                          x-kubernetes-validations:
                          - message: must be a size of at least 0, and below 8Ei
                            rule: "!isQuantity(self) || quantity(self).compareTo(quantity('0')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                        thresholdPercent:
                          description: Disk usage at which a bookie needs more space. Defaults to 80.
                          format: int32
                          maximum: 90
                          minimum: 10
                          type: integer
                      type: object
                      x-kubernetes-validations:
                      - message: set maxSize, maxReplicas or both
                        rule: has(self.maxSize) || has(self.maxReplicas)
                    name:
                      description: Name of the pool. Its pods are named CLUSTER-bookie-NAME-N.
                      maxLength: 20
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    replicas:
                      default: 3
                      description: >-
                        Number of bookies. Scaling in drains and removes the pods with the highest
                        ordinals.
                      format: int32
                      maximum: 1000
                      minimum: 1
                      type: integer
                    resources:
                      description: CPU and memory of each pod.
                      properties:
                        limits: *template-limits
                        requests: *template-requests
                      type: object
                      x-kubernetes-validations:
                      - message: a request must not exceed its limit
                        rule: "!has(self.requests) || !has(self.limits) || self.requests.all(k, !(k in self.limits) || !isQuantity(self.requests[k]) || !isQuantity(self.limits[k]) || quantity(self.requests[k]).compareTo(quantity(self.limits[k])) <= 0)"
                    storage:
                      description: Persistent volume of each bookie.
                      properties:
                        class:
                          description: Name of the StorageClass. Defaults to the default class. Immutable.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          type: string
                        size:
                          description: >-
                            Size of each volume, such as 100Gi. It can be increased, but not decreased
                            below the size that the volumes have.
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                          x-kubernetes-validations:
                          - message: must be a size of at least 64Mi, and below 8Ei
                            rule: "!isQuantity(self) || quantity(self).compareTo(quantity('64Mi')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                      required:
                      - size
                      type: object
                      x-kubernetes-validations:
                      - message: "class is immutable: only bookies can move to another class, by replacing their pool"
                        rule: >-
                          has(self.class) == has(oldSelf.class) && (!has(self.class) || self.class ==
                          oldSelf.class)
                    template:
                      description: Additions to the pods.
                      properties:
                        affinity: *template-affinity
                        annotations: *template-annotations
                        env: *template-env
                        fixedUser: *template-fixedUser
                        labels: *template-labels
                        nodeSelector: *template-nodeSelector
                        priorityClassName: *template-priorityClassName
                        sidecars: *template-sidecars
                        tolerations: *template-tolerations
                        volumeMounts: *template-volumeMounts
                        volumes: *template-volumes
                      type: object
                      x-kubernetes-validations:
                      - message: each entry of volumeMounts must have the name of one of the template's volumes
                        rule: "!has(self.volumeMounts) || self.volumeMounts.all(m, !has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name))"
                      - message: each entry of a sidecar's volumeMounts must have the name of a volume of the pod
                        rule: "!has(self.sidecars) || self.sidecars.all(s, !has(s.volumeMounts) || s.volumeMounts.all(m, !has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name) || m.name.matches('^(data|backups|tls|public-tls|metrics-token|kubernetes|oidc-ca|client-ca|offload|offload-ca|mirror-.*)$')))"
                      - message: "sidecars must not use a name of the operator: bookie"
                        rule: "!has(self.sidecars) || !self.sidecars.exists(e, has(e.name) && e.name in ['bookie'])"
                      - message: "env must not use a name of the operator: POD_NAME, ZONE, NODE_NAME"
                        rule: "!has(self.env) || !self.env.exists(e, has(e.name) && e.name in ['POD_NAME','ZONE','NODE_NAME'])"
                    zones:
                      description: Zones in which the pods may run. Defaults to all zones.
                      items:
                        maxLength: 63
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of letters, digits, '-', '_' and '.', and start and end with a
                            letter or digit
                          rule: self.matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')
                      maxItems: 32
                      type: array
                  required:
                  - name
                  - storage
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .autoGrow.maxSize
                    message: autoGrow.maxSize must be at least storage.size
                    optionalOldSelf: true
                    rule: "(!has(self.autoGrow) || !has(self.autoGrow.maxSize) || !isQuantity(self.storage.size) || !isQuantity(self.autoGrow.maxSize) || quantity(self.storage.size).compareTo(quantity(self.autoGrow.maxSize)) <= 0) || oldSelf.hasValue() && (has(self.autoGrow) ? has(oldSelf.value().autoGrow) && self.autoGrow == oldSelf.value().autoGrow : !has(oldSelf.value().autoGrow)) && (has(self.storage) ? has(oldSelf.value().storage) && self.storage == oldSelf.value().storage : !has(oldSelf.value().storage))"
                  - fieldPath: .autoGrow.maxReplicas
                    message: autoGrow.maxReplicas must be at least replicas
                    optionalOldSelf: true
                    rule: "(!has(self.autoGrow) || !has(self.autoGrow.maxReplicas) || self.autoGrow.maxReplicas >= self.replicas) || oldSelf.hasValue() && (has(self.autoGrow) ? has(oldSelf.value().autoGrow) && self.autoGrow == oldSelf.value().autoGrow : !has(oldSelf.value().autoGrow)) && (has(self.replicas) ? has(oldSelf.value().replicas) && self.replicas == oldSelf.value().replicas : !has(oldSelf.value().replicas))"
                maxItems: 16
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              brokers:
                default: {}
                description: The brokers, which serve clients and store no data.
                properties:
                  replicas:
                    default: 3
                    description: Number of brokers. Omit it if an autoscaler manages it.
                    format: int32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  resources:
                    description: CPU and memory of each pod.
                    properties:
                      limits: *template-limits
                      requests: *template-requests
                    type: object
                    x-kubernetes-validations:
                    - message: a request must not exceed its limit
                      rule: "!has(self.requests) || !has(self.limits) || self.requests.all(k, !(k in self.limits) || !isQuantity(self.requests[k]) || !isQuantity(self.limits[k]) || quantity(self.requests[k]).compareTo(quantity(self.limits[k])) <= 0)"
                  template:
                    description: Additions to the pods.
                    properties:
                      affinity: *template-affinity
                      annotations: *template-annotations
                      env: *template-env
                      fixedUser: *template-fixedUser
                      labels: *template-labels
                      nodeSelector: *template-nodeSelector
                      priorityClassName: *template-priorityClassName
                      sidecars: *template-sidecars
                      tolerations: *template-tolerations
                      volumeMounts: *template-volumeMounts
                      volumes: *template-volumes
                    type: object
                    x-kubernetes-validations:
                    - message: each entry of volumeMounts must have the name of one of the template's volumes
                      rule: "!has(self.volumeMounts) || self.volumeMounts.all(m, !has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name))"
                    - message: each entry of a sidecar's volumeMounts must have the name of a volume of the pod
                      rule: "!has(self.sidecars) || self.sidecars.all(s, !has(s.volumeMounts) || s.volumeMounts.all(m, !has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name) || m.name.matches('^(data|backups|tls|public-tls|metrics-token|kubernetes|oidc-ca|client-ca|offload|offload-ca|mirror-.*)$')))"
                    - message: "sidecars must not use a name of the operator: broker"
                      rule: "!has(self.sidecars) || !self.sidecars.exists(e, has(e.name) && e.name in ['broker'])"
                    - message: "env must not use a name of the operator: POD_NAME, ZONE, NODE_NAME"
                      rule: "!has(self.env) || !self.env.exists(e, has(e.name) && e.name in ['POD_NAME','ZONE','NODE_NAME'])"
                type: object
              commonMetadata:
                description: |-
                  Labels and annotations of every object that the operator creates for this Cluster, including pods and volume claims. A change
                  restarts the pods.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Additional annotations. They cannot override the operator's annotations.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key must be at most 63 letters, digits, dashes, underscores and dots, with an
                        optional prefix such as example.com/
                      messageExpression: "'%s: a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/'.format([self.filter(k, !(k.matches('(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))[0]])"
                      rule: >-
                        self.all(k,
                        k.matches('(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: this key is managed by the operator and cannot be set
                      messageExpression: "'%s: this key is managed by the operator and cannot be set'.format([self.filter(k, !(!k.startsWith('tidemill.dev/')))[0]])"
                      rule: self.all(k, !k.startsWith('tidemill.dev/'))
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must consist of letters, digits, '-', '_' and '.', and start and end with a
                          letter or digit
                        rule: self.matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')
                    description: Additional labels. They cannot override the operator's labels.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key must be at most 63 letters, digits, dashes, underscores and dots, with an
                        optional prefix such as example.com/
                      messageExpression: "'%s: a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/'.format([self.filter(k, !(k.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))[0]])"
                      rule: >-
                        self.all(k,
                        k.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: this key is managed by the operator and cannot be set
                      messageExpression: "'%s: this key is managed by the operator and cannot be set'.format([self.filter(k, !(!k.startsWith('tidemill.dev/') && !k.matches('^app[.]kubernetes[.]io/(name|instance|managed-by|component)$')))[0]])"
                      rule: >-
                        self.all(k, !k.startsWith('tidemill.dev/') &&
                        !k.matches('^app[.]kubernetes[.]io/(name|instance|managed-by|component)$'))
                type: object
              config:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: >-
                  Server configuration as ROLE.KEY, such as `broker.roll-bytes` or
                  `bookie.gc-pass-ms`. A change restarts that role's pods.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: >-
                    keys must be ROLE.KEY, where ROLE is meta, bookie or broker, such as
                    broker.roll-bytes
                  rule: self.all(k, k.matches('^(meta|bookie|broker)[.][a-z][a-z0-9-]*$'))
                - message: this key is managed by the operator and cannot be set
                  messageExpression: "'%s: this key is managed by the operator and cannot be set'.format([self.filter(k, !(!k.matches('^[a-z]+[.](listen|advertise|name|zone|node|meta|data-dir|data-dirs|http|erasure-time-ms|offload|offload-credentials|offload-endpoint|offload-region|offload-ca-file|offload-kms-key|offload-checksums|restore-from|restore-drill|mirror-sources|sqs-listen|amqp-listen|amqp-management-listen|schema-registry-listen|kafka-listen|kafka-advertise|kafka-external-listen|kafka-external-advertise|tls-dir|tls-domain|internal-tls|tls-public-dir|tls-client-ca-file|http-tls|insecure|auth|auth-passwords-without-tls|auth-audience|auth-kubernetes-url|auth-kubernetes-dir|auth-oidc-issuers|auth-oidc-audiences|auth-oidc-group-claims|auth-oidc-subject-claims|auth-oidc-ca-file)$')))[0]])"
                  rule: >-
                    self.all(k,
                    !k.matches('^[a-z]+[.](listen|advertise|name|zone|node|meta|data-dir|data-dirs|http|erasure-time-ms|offload|offload-credentials|offload-endpoint|offload-region|offload-ca-file|offload-kms-key|offload-checksums|restore-from|restore-drill|mirror-sources|sqs-listen|amqp-listen|amqp-management-listen|schema-registry-listen|kafka-listen|kafka-advertise|kafka-external-listen|kafka-external-advertise|tls-dir|tls-domain|internal-tls|tls-public-dir|tls-client-ca-file|http-tls|insecure|auth|auth-passwords-without-tls|auth-audience|auth-kubernetes-url|auth-kubernetes-dir|auth-oidc-issuers|auth-oidc-audiences|auth-oidc-group-claims|auth-oidc-subject-claims|auth-oidc-ca-file)$'))
                - message: "unknown key: `tidemill ROLE --help` lists the keys of a role"
                  messageExpression: "'%s: unknown key: `tidemill ROLE --help` lists the keys of a role'.format([self.filter(k, !(!k.matches('^(meta|bookie|broker)[.]') || k.matches('^([a-z]+[.](log-format|color|config|metrics-token-file|audit-log-file|server|context|connect-to|timeout|ca-file|token-file|cert-file|key-file|tls-server-name|listen|advertise|name|zone|node|meta|data-dir|data-dirs|http|erasure-time-ms|offload|offload-credentials|offload-endpoint|offload-region|offload-ca-file|offload-kms-key|offload-checksums|restore-from|restore-drill|mirror-sources|sqs-listen|amqp-listen|amqp-management-listen|schema-registry-listen|kafka-listen|kafka-advertise|kafka-external-listen|kafka-external-advertise|tls-dir|tls-domain|internal-tls|tls-public-dir|tls-client-ca-file|http-tls|insecure|auth|auth-passwords-without-tls|auth-audience|auth-kubernetes-url|auth-kubernetes-dir|auth-oidc-issuers|auth-oidc-audiences|auth-oidc-group-claims|auth-oidc-subject-claims|auth-oidc-ca-file)|meta[.](session-ttl-ms|raft-heartbeat-ms|raft-election-min-ms|raft-election-max-ms|tick-ms|snapshot-every|rebalance-after-ms|lost-after-ms|repair-grace-ms|compare-every-ms|repairs-per-bookie|balance|balance-min-bytes|omit-keys-from-backups|purge-wait-ms)|bookie[.](segment-bytes|first-segment-bytes|group-bytes|max-entry-bytes|add-queue-bytes|connection-add-bytes|read-in-flight-bytes|control-queue|index-cache-bytes|first-touch-reads|disk-read-only-percent|disk-read-write-percent|disk-reserve-bytes|disk-recovery-stop-percent|recent-bytes|scrub-interval-ms|scrub-bytes-per-second|rewrite-live-percent|rewrite-bytes-per-second|sort-segments|pack-entries|reuse-segments|repair-bytes-per-second|balance-bytes-per-second|gc-pass-ms)|broker[.](cors-origins|sqs-optional|sqs-public-url|kafka-auto-create-topics|kafka-optional|amqp-optional|amqp-management-optional|schema-registry-optional|auth-admin-token-file|memory-bytes|produce-wait-ms|stream-credit-bytes|partition-credit-bytes|max-message-bytes|max-copies|ensemble-change-delay-ms|ensemble-change-delay-restart-ms|roll-bytes|roll-ms|idle-close-ms|time-settle-ms|internal-partitions|retention-ms|offsets-retention-ms|group-zone-settle-ms|transaction-max-timeout-ms|group-lag-series|compacted-ledger-bytes|compaction-keys-bytes|compaction-bytes-per-second|offload-bytes-per-second|offload-cache-bytes|offload-catalog-ms|offload-deletion-lag-ms|offload-max-wait-ms|offload-min-free-bytes|restore-accept-gaps|offload-site|takeover-concurrency|console|drain-deadline-ms|connection-renewal-ms))$')))[0]])"
                  rule: >-
                    self.all(k, !k.matches('^(meta|bookie|broker)[.]') ||
                    k.matches('^([a-z]+[.](log-format|color|config|metrics-token-file|audit-log-file|server|context|connect-to|timeout|ca-file|token-file|cert-file|key-file|tls-server-name|listen|advertise|name|zone|node|meta|data-dir|data-dirs|http|erasure-time-ms|offload|offload-credentials|offload-endpoint|offload-region|offload-ca-file|offload-kms-key|offload-checksums|restore-from|restore-drill|mirror-sources|sqs-listen|amqp-listen|amqp-management-listen|schema-registry-listen|kafka-listen|kafka-advertise|kafka-external-listen|kafka-external-advertise|tls-dir|tls-domain|internal-tls|tls-public-dir|tls-client-ca-file|http-tls|insecure|auth|auth-passwords-without-tls|auth-audience|auth-kubernetes-url|auth-kubernetes-dir|auth-oidc-issuers|auth-oidc-audiences|auth-oidc-group-claims|auth-oidc-subject-claims|auth-oidc-ca-file)|meta[.](session-ttl-ms|raft-heartbeat-ms|raft-election-min-ms|raft-election-max-ms|tick-ms|snapshot-every|rebalance-after-ms|lost-after-ms|repair-grace-ms|compare-every-ms|repairs-per-bookie|balance|balance-min-bytes|omit-keys-from-backups|purge-wait-ms)|bookie[.](segment-bytes|first-segment-bytes|group-bytes|max-entry-bytes|add-queue-bytes|connection-add-bytes|read-in-flight-bytes|control-queue|index-cache-bytes|first-touch-reads|disk-read-only-percent|disk-read-write-percent|disk-reserve-bytes|disk-recovery-stop-percent|recent-bytes|scrub-interval-ms|scrub-bytes-per-second|rewrite-live-percent|rewrite-bytes-per-second|sort-segments|pack-entries|reuse-segments|repair-bytes-per-second|balance-bytes-per-second|gc-pass-ms)|broker[.](cors-origins|sqs-optional|sqs-public-url|kafka-auto-create-topics|kafka-optional|amqp-optional|amqp-management-optional|schema-registry-optional|auth-admin-token-file|memory-bytes|produce-wait-ms|stream-credit-bytes|partition-credit-bytes|max-message-bytes|max-copies|ensemble-change-delay-ms|ensemble-change-delay-restart-ms|roll-bytes|roll-ms|idle-close-ms|time-settle-ms|internal-partitions|retention-ms|offsets-retention-ms|group-zone-settle-ms|transaction-max-timeout-ms|group-lag-series|compacted-ledger-bytes|compaction-keys-bytes|compaction-bytes-per-second|offload-bytes-per-second|offload-cache-bytes|offload-catalog-ms|offload-deletion-lag-ms|offload-max-wait-ms|offload-min-free-bytes|restore-accept-gaps|offload-site|takeover-concurrency|console|drain-deadline-ms|connection-renewal-ms))$'))
                - message: >-
                    a key that takes a size, such as 512MiB, or a number of bytes must have one
                    within its range
                  messageExpression: "[{'meta.balance-min-bytes':[0,9223372036854775807],'bookie.segment-bytes':[2048,9223372036854775807],'bookie.first-segment-bytes':[0,9223372036854775807],'bookie.group-bytes':[1,9223372036854775807],'bookie.max-entry-bytes':[1024,67108864],'bookie.add-queue-bytes':[1024,9223372036854775807],'bookie.connection-add-bytes':[1024,9223372036854775807],'bookie.read-in-flight-bytes':[1024,9223372036854775807],'bookie.index-cache-bytes':[0,9223372036854775807],'bookie.disk-reserve-bytes':[65536,9223372036854775807],'bookie.recent-bytes':[0,9223372036854775807],'bookie.scrub-bytes-per-second':[1,9223372036854775807],'bookie.rewrite-bytes-per-second':[1,9223372036854775807],'bookie.repair-bytes-per-second':[0,9223372036854775807],'bookie.balance-bytes-per-second':[1,9223372036854775807],'broker.memory-bytes':[66584576,9223372036854775807],'broker.stream-credit-bytes':[1,1073741824],'broker.partition-credit-bytes':[1,1073741824],'broker.max-message-bytes':[1024,8323072],'broker.roll-bytes':[1048576,68719476736],'broker.compacted-ledger-bytes':[1048576,1073741824],'broker.compaction-keys-bytes':[1024,1099511627776],'broker.compaction-bytes-per-second':[1024,1099511627776],'broker.offload-bytes-per-second':[1024,9223372036854775807],'broker.offload-cache-bytes':[4194304,1099511627776],'broker.offload-min-free-bytes':[0,9223372036854775807]}].map(t, self.map(k, k in t && !(self[k].matches('(?i)^[0-9]{1,19}(([.][0-9]{1,9})? ?([kmgtpe]i?b?|b))?$') ? [double(self[k].find('[0-9.]+')) * {'':1.0,'k':1e3,'m':1e6,'g':1e9,'t':1e12,'p':1e15,'e':1e18,'ki':1024.0,'mi':1048576.0,'gi':1073741824.0,'ti':1099511627776.0,'pi':1125899906842624.0,'ei':1152921504606846976.0}[self[k].lowerAscii().find('[kmgtpe]i?')]].all(n, n >= double(t[k][0]) && n <= double(t[k][1]) || n == 0.0 && k in ['broker.offload-bytes-per-second','broker.offload-cache-bytes']) : self[k].matches(r'(?i)^\\s*([+]?[0-9]{1,20}|[0-9]*[.]?[0-9]+[.]?\\s*([kmgtpe]i?b?|b))\\s*$')), '%s must be a size, such as 512MiB, or a number of bytes from %d to %d'.format([k, t[k][0], t[k][1]]))[0])[0]"
                  rule: "[{'meta.balance-min-bytes':[0,9223372036854775807],'bookie.segment-bytes':[2048,9223372036854775807],'bookie.first-segment-bytes':[0,9223372036854775807],'bookie.group-bytes':[1,9223372036854775807],'bookie.max-entry-bytes':[1024,67108864],'bookie.add-queue-bytes':[1024,9223372036854775807],'bookie.connection-add-bytes':[1024,9223372036854775807],'bookie.read-in-flight-bytes':[1024,9223372036854775807],'bookie.index-cache-bytes':[0,9223372036854775807],'bookie.disk-reserve-bytes':[65536,9223372036854775807],'bookie.recent-bytes':[0,9223372036854775807],'bookie.scrub-bytes-per-second':[1,9223372036854775807],'bookie.rewrite-bytes-per-second':[1,9223372036854775807],'bookie.repair-bytes-per-second':[0,9223372036854775807],'bookie.balance-bytes-per-second':[1,9223372036854775807],'broker.memory-bytes':[66584576,9223372036854775807],'broker.stream-credit-bytes':[1,1073741824],'broker.partition-credit-bytes':[1,1073741824],'broker.max-message-bytes':[1024,8323072],'broker.roll-bytes':[1048576,68719476736],'broker.compacted-ledger-bytes':[1048576,1073741824],'broker.compaction-keys-bytes':[1024,1099511627776],'broker.compaction-bytes-per-second':[1024,1099511627776],'broker.offload-bytes-per-second':[1024,9223372036854775807],'broker.offload-cache-bytes':[4194304,1099511627776],'broker.offload-min-free-bytes':[0,9223372036854775807]}].all(t, self.all(k, !(k in t) || (self[k].matches('(?i)^[0-9]{1,19}(([.][0-9]{1,9})? ?([kmgtpe]i?b?|b))?$') ? [double(self[k].find('[0-9.]+')) * {'':1.0,'k':1e3,'m':1e6,'g':1e9,'t':1e12,'p':1e15,'e':1e18,'ki':1024.0,'mi':1048576.0,'gi':1073741824.0,'ti':1099511627776.0,'pi':1125899906842624.0,'ei':1152921504606846976.0}[self[k].lowerAscii().find('[kmgtpe]i?')]].all(n, n >= double(t[k][0]) && n <= double(t[k][1]) || n == 0.0 && k in ['broker.offload-bytes-per-second','broker.offload-cache-bytes']) : self[k].matches(r'(?i)^\\s*([+]?[0-9]{1,20}|[0-9]*[.]?[0-9]+[.]?\\s*([kmgtpe]i?b?|b))\\s*$'))))"
                - message: >-
                    a key that takes a duration, such as 30s, or a number of milliseconds must have
                    one within its range
                  messageExpression: "[{'meta.session-ttl-ms':[100,600000],'meta.raft-heartbeat-ms':[1,300000],'meta.raft-election-min-ms':[2,600000],'meta.raft-election-max-ms':[3,600000],'meta.tick-ms':[1,600000],'meta.rebalance-after-ms':[1,600000],'meta.lost-after-ms':[1000,2592000000],'meta.repair-grace-ms':[100,3600000],'meta.compare-every-ms':[1000,31536000000],'meta.purge-wait-ms':[1,604800000],'bookie.scrub-interval-ms':[1,9223372036854775807],'bookie.gc-pass-ms':[1,9223372036854775807],'broker.produce-wait-ms':[0,600000],'broker.ensemble-change-delay-ms':[1,3162240000000],'broker.ensemble-change-delay-restart-ms':[1,3162240000000],'broker.roll-ms':[1000,3162240000000],'broker.idle-close-ms':[1,3162240000000],'broker.time-settle-ms':[1,3162240000000],'broker.retention-ms':[1,3162240000000],'broker.offsets-retention-ms':[1,3162240000000],'broker.group-zone-settle-ms':[1,3162240000000],'broker.transaction-max-timeout-ms':[1000,2147483647],'broker.offload-catalog-ms':[100,3162240000000],'broker.offload-deletion-lag-ms':[0,3162240000000],'broker.offload-max-wait-ms':[1000,3162240000000],'broker.drain-deadline-ms':[0,600000],'broker.connection-renewal-ms':[0,86400000]}].map(t, self.map(k, k in t && !(self[k].matches('^[0-9]{1,19}(ms|[smhdw])?$') ? [double(self[k].find('[0-9]+')) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self[k].find('[a-z]+')]].all(n, n >= double(t[k][0]) && n <= double(t[k][1]) || n == 0.0 && k in ['broker.offload-bytes-per-second','broker.offload-cache-bytes']) : self[k].matches(r'(?i)^\\s*([+]?[0-9]{1,20}|([0-9][0-9.\\s]*([nuµm]?s(ec)?|nanos|millis|[mhdwy]|(sec|second|min|minute|hr|hour|day|wk|week|month|yr|year)s?)\\s*)+)\\s*$')), '%s must be a duration, such as 30s, or a number of milliseconds from %d to %d'.format([k, t[k][0], t[k][1]]))[0])[0]"
                  rule: "[{'meta.session-ttl-ms':[100,600000],'meta.raft-heartbeat-ms':[1,300000],'meta.raft-election-min-ms':[2,600000],'meta.raft-election-max-ms':[3,600000],'meta.tick-ms':[1,600000],'meta.rebalance-after-ms':[1,600000],'meta.lost-after-ms':[1000,2592000000],'meta.repair-grace-ms':[100,3600000],'meta.compare-every-ms':[1000,31536000000],'meta.purge-wait-ms':[1,604800000],'bookie.scrub-interval-ms':[1,9223372036854775807],'bookie.gc-pass-ms':[1,9223372036854775807],'broker.produce-wait-ms':[0,600000],'broker.ensemble-change-delay-ms':[1,3162240000000],'broker.ensemble-change-delay-restart-ms':[1,3162240000000],'broker.roll-ms':[1000,3162240000000],'broker.idle-close-ms':[1,3162240000000],'broker.time-settle-ms':[1,3162240000000],'broker.retention-ms':[1,3162240000000],'broker.offsets-retention-ms':[1,3162240000000],'broker.group-zone-settle-ms':[1,3162240000000],'broker.transaction-max-timeout-ms':[1000,2147483647],'broker.offload-catalog-ms':[100,3162240000000],'broker.offload-deletion-lag-ms':[0,3162240000000],'broker.offload-max-wait-ms':[1000,3162240000000],'broker.drain-deadline-ms':[0,600000],'broker.connection-renewal-ms':[0,86400000]}].all(t, self.all(k, !(k in t) || (self[k].matches('^[0-9]{1,19}(ms|[smhdw])?$') ? [double(self[k].find('[0-9]+')) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self[k].find('[a-z]+')]].all(n, n >= double(t[k][0]) && n <= double(t[k][1]) || n == 0.0 && k in ['broker.offload-bytes-per-second','broker.offload-cache-bytes']) : self[k].matches(r'(?i)^\\s*([+]?[0-9]{1,20}|([0-9][0-9.\\s]*([nuµm]?s(ec)?|nanos|millis|[mhdwy]|(sec|second|min|minute|hr|hour|day|wk|week|month|yr|year)s?)\\s*)+)\\s*$'))))"
                - message: a key that takes a whole number must have one within its range
                  messageExpression: "[{'meta.snapshot-every':[10,10000000],'meta.repairs-per-bookie':[1,1000],'bookie.control-queue':[1,9223372036854775807],'bookie.first-touch-reads':[1,9223372036854775807],'bookie.disk-read-only-percent':[1,99],'bookie.disk-read-write-percent':[0,98],'bookie.disk-recovery-stop-percent':[2,100],'bookie.rewrite-live-percent':[0,90],'broker.internal-partitions':[1,1024],'broker.group-lag-series':[0,100000],'broker.takeover-concurrency':[1,10000]}].map(t, self.map(k, k in t && !(self[k].matches('^[0-9]{1,19}$') ? [double(self[k])].all(n, n >= double(t[k][0]) && n <= double(t[k][1]) || n == 0.0 && k in ['broker.offload-bytes-per-second','broker.offload-cache-bytes']) : self[k].matches(r'^\\s*[0-9]{1,20}\\s*$')), '%s must be a whole number from %d to %d'.format([k, t[k][0], t[k][1]]))[0])[0]"
                  rule: "[{'meta.snapshot-every':[10,10000000],'meta.repairs-per-bookie':[1,1000],'bookie.control-queue':[1,9223372036854775807],'bookie.first-touch-reads':[1,9223372036854775807],'bookie.disk-read-only-percent':[1,99],'bookie.disk-read-write-percent':[0,98],'bookie.disk-recovery-stop-percent':[2,100],'bookie.rewrite-live-percent':[0,90],'broker.internal-partitions':[1,1024],'broker.group-lag-series':[0,100000],'broker.takeover-concurrency':[1,10000]}].all(t, self.all(k, !(k in t) || (self[k].matches('^[0-9]{1,19}$') ? [double(self[k])].all(n, n >= double(t[k][0]) && n <= double(t[k][1]) || n == 0.0 && k in ['broker.offload-bytes-per-second','broker.offload-cache-bytes']) : self[k].matches(r'^\\s*[0-9]{1,20}\\s*$'))))"
                - message: broker.max-copies must be one of 1, 2, 3, 4, 5, 6, 7
                  rule: >-
                    self.all(k, !k.endsWith('broker.max-copies') || self[k].trim().lowerAscii() in
                    ['1','2','3','4','5','6','7',''])
                - message: broker.console must be one of off, read-only, actions
                  rule: >-
                    self.all(k, !k.endsWith('broker.console') || self[k].trim().lowerAscii() in
                    ['off','read-only','actions'])
                - message: log-format must be one of text, json
                  rule: >-
                    self.all(k, !k.endsWith('log-format') || self[k].trim().lowerAscii() in
                    ['text','json'])
                - message: color must be one of auto, always, never
                  rule: >-
                    self.all(k, !k.endsWith('color') || self[k].trim().lowerAscii() in
                    ['auto','always','never'])
                - message: a switch must be true or false
                  messageExpression: "'%s: a switch must be true or false'.format([self.filter(k, !(!(k in ['meta.balance','meta.omit-keys-from-backups','bookie.sort-segments','bookie.pack-entries','bookie.reuse-segments','broker.sqs-optional','broker.kafka-auto-create-topics','broker.kafka-optional','broker.amqp-optional','broker.amqp-management-optional','broker.schema-registry-optional','broker.restore-accept-gaps']) || self[k].trim().lowerAscii() in ['true','false','on','off','yes','no','y','n','1','0']))[0]])"
                  rule: >-
                    self.all(k, !(k in
                    ['meta.balance','meta.omit-keys-from-backups','bookie.sort-segments','bookie.pack-entries','bookie.reuse-segments','broker.sqs-optional','broker.kafka-auto-create-topics','broker.kafka-optional','broker.amqp-optional','broker.amqp-management-optional','broker.schema-registry-optional','broker.restore-accept-gaps']) || self[k].trim().lowerAscii() in ['true','false','on','off','yes','no','y','n','1','0'])
                - message: >-
                    meta.raft-election-min-ms must be at least twice meta.raft-heartbeat-ms, and
                    below meta.raft-election-max-ms
                  rule: "['meta.raft-heartbeat-ms','meta.raft-election-min-ms','meta.raft-election-max-ms'].exists(k, k in self && !self[k].matches('^[0-9]{1,19}(ms|[smhdw])?$')) || [['meta.raft-heartbeat-ms','meta.raft-election-min-ms','meta.raft-election-max-ms'].map(k, k in self ? double(self[k].find('[0-9]+')) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self[k].find('[a-z]+')] : {'meta.raft-heartbeat-ms':150.0,'meta.raft-election-min-ms':500.0,'meta.raft-election-max-ms':1000.0}[k])].all(v, 2.0 * v[0] <= v[1] && v[1] < v[2])"
                - message: >-
                    bookie.disk-read-only-percent must be above bookie.disk-read-write-percent, and
                    below bookie.disk-recovery-stop-percent
                  rule: "['bookie.disk-read-write-percent','bookie.disk-read-only-percent','bookie.disk-recovery-stop-percent'].exists(k, k in self && !self[k].matches('^[0-9]{1,19}$')) || [['bookie.disk-read-write-percent','bookie.disk-read-only-percent','bookie.disk-recovery-stop-percent'].map(k, k in self ? double(self[k]) : {'bookie.disk-read-write-percent':90.0,'bookie.disk-read-only-percent':95.0,'bookie.disk-recovery-stop-percent':98.0}[k])].all(v, v[0] < v[1] && v[1] < v[2])"
                - message: >-
                    bookie.add-queue-bytes, bookie.connection-add-bytes and
                    bookie.read-in-flight-bytes must each be at least bookie.max-entry-bytes
                  rule: "['bookie.max-entry-bytes','bookie.add-queue-bytes','bookie.connection-add-bytes','bookie.read-in-flight-bytes'].exists(k, k in self && !self[k].matches('(?i)^[0-9]{1,19}(([.][0-9]{1,9})? ?([kmgtpe]i?b?|b))?$')) || [['bookie.max-entry-bytes','bookie.add-queue-bytes','bookie.connection-add-bytes','bookie.read-in-flight-bytes'].map(k, k in self ? double(self[k].find('[0-9.]+')) * {'':1.0,'k':1e3,'m':1e6,'g':1e9,'t':1e12,'p':1e15,'e':1e18,'ki':1024.0,'mi':1048576.0,'gi':1073741824.0,'ti':1099511627776.0,'pi':1125899906842624.0,'ei':1152921504606846976.0}[self[k].lowerAscii().find('[kmgtpe]i?')] : {'bookie.max-entry-bytes':8388608.0,'bookie.add-queue-bytes':67108864.0,'bookie.connection-add-bytes':67108864.0,'bookie.read-in-flight-bytes':33554432.0}[k])].all(v, v.all(n, n >= v[0]))"
                - message: >-
                    bookie.segment-bytes must be at least twice the sum of bookie.max-entry-bytes
                    and bookie.group-bytes, of which at most 1MiB counts
                  rule: "['bookie.segment-bytes','bookie.max-entry-bytes','bookie.group-bytes'].exists(k, k in self && !self[k].matches('(?i)^[0-9]{1,19}(([.][0-9]{1,9})? ?([kmgtpe]i?b?|b))?$')) || [['bookie.segment-bytes','bookie.max-entry-bytes','bookie.group-bytes'].map(k, k in self ? double(self[k].find('[0-9.]+')) * {'':1.0,'k':1e3,'m':1e6,'g':1e9,'t':1e12,'p':1e15,'e':1e18,'ki':1024.0,'mi':1048576.0,'gi':1073741824.0,'ti':1099511627776.0,'pi':1125899906842624.0,'ei':1152921504606846976.0}[self[k].lowerAscii().find('[kmgtpe]i?')] : {'bookie.segment-bytes':268435456.0,'bookie.max-entry-bytes':8388608.0,'bookie.group-bytes':4194304.0}[k])].all(v, v[0] >= 2.0 * (v[1] + (v[2] < 1048576.0 ? v[2] : 1048576.0)))"
                - message: broker.sqs-public-url must be http://HOST[:PORT] or https://HOST[:PORT]
                  rule: "!('broker.sqs-public-url' in self) || self['broker.sqs-public-url'].matches(r'^https?://[\\]\\[A-Za-z0-9._:-]+/?$')"
                - message: >-
                    broker.cors-origins must be a comma-separated list of http://HOST[:PORT] or
                    https://HOST[:PORT]
                  rule: "!('broker.cors-origins' in self) || self['broker.cors-origins'].matches(r'^(\\s*(https?://[\\]\\[A-Za-z0-9._:-]+/?)?\\s*(,|$))+$')"
              erasureTime:
                description: >-
                  Time within which deleted records are erased from bookies and bucket, such as
                  7d. The default is 30d.
                maxLength: 32
                pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                type: string
                x-kubernetes-validations:
                - message: must be a duration from 30s to 36600d
                  rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 30000.0 && ms <= 3162240000000.0)"
              featureLevel:
                description: |-
                  Feature level to raise the cluster to, once all pods support it. This cannot be undone, and prevents a rollback. A lower value
                  has no effect. A new cluster starts at the highest level.
                format: int32
                maximum: 10000
                minimum: 1
                type: integer
              image:
                description: Full image reference. Mutually exclusive with `version`.
                maxLength: 512
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be an image reference, without spaces or a scheme
                  rule: "!self.matches(r'\\s|://')"
              imagePullPolicy:
                description: "Image pull policy: Always, IfNotPresent or Never."
                maxLength: 12
                pattern: ^(Always|IfNotPresent|Never)$
                type: string
              imagePullSecrets:
                description: Secrets with credentials for the image registry.
                items:
                  description: An object in the same namespace.
                  properties:
                    name:
                      description: Name of the object.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 8
                type: array
              listeners:
                description: >-
                  Ports of the client Service. If none has the protocol GRPC, port 7450 is added
                  with the name grpc.
                items:
                  description: A port of the client Service.
                  properties:
                    autoCreateTopics:
                      description: >-
                        Whether Kafka clients create a topic by using it. Defaults to false. Only for
                        the protocol Kafka.
                      type: boolean
                    external:
                      description: >-
                        Exposes the listener outside the Kubernetes cluster. With
                        `spec.security.openListeners`, its clients need no credentials.
                      properties:
                        advertisedHost:
                          description: |-
                            Host name that each broker gives to Kafka clients, where `{id}` is the broker's ordinal, such as `kafka-{id}.example.com`. Required
                            with LoadBalancer and ClusterIP. With NodePort it defaults to the IPv4 address of the broker's node.
                          maxLength: 253
                          minLength: 1
                          pattern: ^([a-zA-Z0-9.-]|[{]id[}])+$
                          type: string
                        advertisedPort:
                          description: |-
                            Port of the shared gateway or proxy, for Kafka with ClusterIP. Defaults to the listener's port. If `advertisedHost` has no `{id}`,
                            broker N advertises this port + 1 + N.
                          format: int32
                          maximum: 65535
                          minimum: 1
                          type: integer
                        annotations:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: >-
                            Annotations of the Services. In values, `{id}` becomes the broker's ordinal, or
                            `bootstrap` on the Service for any broker.
                          maxProperties: 64
                          type: object
                          x-kubernetes-validations:
                          - message: >-
                              a key must be at most 63 letters, digits, dashes, underscores and dots, with an
                              optional prefix such as example.com/
                            messageExpression: "'%s: a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/'.format([self.filter(k, !(k.matches('(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))[0]])"
                            rule: >-
                              self.all(k,
                              k.matches('(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        gateway:
                          description: >-
                            A Gateway that passes TLS through, for Kafka with ClusterIP. Each Service gets
                            a TLSRoute for its `advertisedHost`.
                          properties:
                            name:
                              description: Name of the Gateway.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                            namespace:
                              description: Its namespace. Defaults to the Cluster's.
                              maxLength: 63
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                            sectionName:
                              description: Name of its listener. Defaults to all that match.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - name
                          type: object
                        loadBalancerClass:
                          description: The `loadBalancerClass` of the Services. Kubernetes does not allow it to change.
                          maxLength: 316
                          minLength: 1
                          type: string
                        nodePort:
                          description: >-
                            Node port of the Service for any broker. Broker N gets this port + 1 + N.
                            Required for Kafka with NodePort.
                          format: int32
                          maximum: 65535
                          minimum: 1
                          type: integer
                        perBroker:
                          description: >-
                            Whether each broker gets its own Service. Always true for Kafka, and false by
                            default for other protocols.
                          type: boolean
                        sourceRanges:
                          description: >-
                            Address ranges that may connect to a LoadBalancer, such as 10.0.0.0/8. Defaults
                            to all addresses.
                          items:
                            maxLength: 43
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be an address range, such as 10.0.0.0/8
                              rule: isCIDR(self.trim())
                          maxItems: 64
                          type: array
                        type:
                          description: Type of the Services.
                          enum:
                          - LoadBalancer
                          - NodePort
                          - ClusterIP
                          type: string
                      required:
                      - type
                      type: object
                    managementPort:
                      description: |-
                        A further port of the client Service, usually 15672, for the part of RabbitMQ's management API that KEDA and Flower read. It is
                        not exposed by `external`. Only for the protocol AMQP.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    name:
                      description: Name of the port.
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    port:
                      description: Port number.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    protocol:
                      description: The protocol of a listener.
                      enum:
                      - GRPC
                      - SQS
                      - Kafka
                      - AMQP
                      - SchemaRegistry
                      type: string
                    tls:
                      description: Not supported. All listeners use the certificate of `spec.tls`.
                      properties:
                        issuerRef:
                          description: A cert-manager issuer.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        secretName:
                          description: Name of a Secret of type kubernetes.io/tls.
                          maxLength: 253
                          minLength: 1
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: tls needs exactly one of secretName and issuerRef
                        rule: has(self.secretName) != has(self.issuerRef)
                  required:
                  - name
                  - port
                  type: object
                  x-kubernetes-validations:
                  - message: all listeners share one certificate, so use spec.tls instead of tls
                    rule: "!has(self.tls)"
                  - message: autoCreateTopics requires protocol Kafka
                    rule: "!has(self.autoCreateTopics) || (has(self.protocol) && self.protocol == 'Kafka')"
                  - message: managementPort requires protocol AMQP
                    rule: "!has(self.managementPort) || (has(self.protocol) && self.protocol == 'AMQP')"
                  - message: >-
                      an external listener must not be named meta, bookie or broker, because Services
                      with these names exist
                    rule: "!(has(self.external) && self.name in ['meta','bookie','broker'])"
                  - message: external.perBroker must be true, because Kafka clients connect to each broker
                    rule: "!(has(self.external) && (has(self.protocol) && self.protocol == 'Kafka') && has(self.external.perBroker) && !self.external.perBroker)"
                  - message: external.advertisedHost requires protocol Kafka
                    rule: "!(has(self.external) && !(has(self.protocol) && self.protocol == 'Kafka') && has(self.external.advertisedHost))"
                  - message: >-
                      external.advertisedHost must be set and contain {id}, such as
                      kafka-{id}.example.com
                    rule: "!(has(self.external) && (has(self.protocol) && self.protocol == 'Kafka') && (self.external.type == 'LoadBalancer' || has(self.external.gateway)) && !(has(self.external.advertisedHost) && self.external.advertisedHost.contains('{id}')))"
                  - message: external.nodePort is required, because brokers advertise their node ports
                    rule: "!(has(self.external) && (has(self.protocol) && self.protocol == 'Kafka') && self.external.type == 'NodePort' && !has(self.external.nodePort))"
                  - message: external.sourceRanges and external.loadBalancerClass require type LoadBalancer
                    rule: "!(has(self.external) && !(self.external.type == 'LoadBalancer') && (has(self.external.loadBalancerClass) || has(self.external.sourceRanges) && size(self.external.sourceRanges) > 0))"
                  - message: external.nodePort requires type NodePort or LoadBalancer
                    rule: "!(has(self.external) && self.external.type == 'ClusterIP' && has(self.external.nodePort))"
                  - message: external.advertisedHost is required with type ClusterIP
                    rule: "!(has(self.external) && (has(self.protocol) && self.protocol == 'Kafka') && self.external.type == 'ClusterIP' && !has(self.external.advertisedHost))"
                  - message: >-
                      external.advertisedPort and external.gateway require protocol Kafka and type
                      ClusterIP
                    rule: "!(has(self.external) && !((has(self.protocol) && self.protocol == 'Kafka') && self.external.type == 'ClusterIP') && (has(self.external.advertisedPort) || has(self.external.gateway)))"
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: each port and managementPort must have another number
                  rule: >-
                    self.all(a, self.exists_one(b, b.port == a.port || has(b.managementPort) &&
                    b.managementPort == a.port) && (!has(a.managementPort) || a.managementPort != a.port
                    && self.exists_one(b, b.port == a.managementPort || has(b.managementPort) &&
                    b.managementPort == a.managementPort)))
                - message: >-
                    the name grpc and the port 7450 belong to the default listener, unless a
                    listener has protocol GRPC
                  rule: >-
                    self.exists(b, !has(b.protocol) || b.protocol == 'GRPC') || !self.exists(b,
                    b.name == 'grpc' || b.port == 7450 || has(b.managementPort) && b.managementPort ==
                    7450)
                - message: the name NAME-management is used by the managementPort of the listener NAME
                  rule: >-
                    self.all(a, !has(a.managementPort) || self.all(b, b.name != a.name +
                    '-management'))
                - message: only one Kafka listener can be external
                  rule: >-
                    size(self.filter(l, has(l.external) && (has(l.protocol) && l.protocol ==
                    'Kafka'))) <= 1
                - message: each external.nodePort must have another number
                  rule: >-
                    self.all(a, !(has(a.external) && has(a.external.nodePort)) ||
                    self.exists_one(b, has(b.external) && has(b.external.nodePort) && a.external.nodePort ==
                    b.external.nodePort))
              logLevel:
                description: "Detail of the servers' logs: Warn, Info or Debug. Defaults to Info. A change restarts the pods in a rolling update."
                maxLength: 5
                pattern: ^(Warn|Info|Debug)$
                type: string
              meta:
                default:
                  replicas: 3
                  storage:
                    size: 10Gi
                description: The metadata quorum, which records topics, ledgers and partition owners.
                properties:
                  replicas:
                    default: 3
                    description: "Number of quorum members: 1, 3 or 5. It can only be increased."
                    format: int32
                    maximum: 5
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - message: the quorum must have 1, 3 or 5 members
                      rule: self in [1, 3, 5]
                  resources:
                    description: CPU and memory of each pod.
                    properties:
                      limits: *template-limits
                      requests: *template-requests
                    type: object
                    x-kubernetes-validations:
                    - message: a request must not exceed its limit
                      rule: "!has(self.requests) || !has(self.limits) || self.requests.all(k, !(k in self.limits) || !isQuantity(self.requests[k]) || !isQuantity(self.limits[k]) || quantity(self.requests[k]).compareTo(quantity(self.limits[k])) <= 0)"
                  storage:
                    default:
                      size: 10Gi
                    description: Persistent volume of each member.
                    properties:
                      class:
                        description: Name of the StorageClass. Defaults to the default class. Immutable.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                      size:
                        description: >-
                          Size of each volume, such as 100Gi. It can be increased, but not decreased
                          below the size that the volumes have.
                        maxLength: 24
                        pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                        type: string
                        x-kubernetes-validations:
                        - message: must be a size of at least 64Mi, and below 8Ei
                          rule: "!isQuantity(self) || quantity(self).compareTo(quantity('64Mi')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                    required:
                    - size
                    type: object
                    x-kubernetes-validations:
                    - message: "class is immutable: only bookies can move to another class, by replacing their pool"
                      rule: >-
                        has(self.class) == has(oldSelf.class) && (!has(self.class) || self.class ==
                        oldSelf.class)
                  template:
                    description: Additions to the pods.
                    properties:
                      affinity: *template-affinity
                      annotations: *template-annotations
                      env: *template-env
                      fixedUser: *template-fixedUser
                      labels: *template-labels
                      nodeSelector: *template-nodeSelector
                      priorityClassName: *template-priorityClassName
                      sidecars: *template-sidecars
                      tolerations: *template-tolerations
                      volumeMounts: *template-volumeMounts
                      volumes: *template-volumes
                    type: object
                    x-kubernetes-validations:
                    - message: each entry of volumeMounts must have the name of one of the template's volumes
                      rule: "!has(self.volumeMounts) || self.volumeMounts.all(m, !has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name))"
                    - message: each entry of a sidecar's volumeMounts must have the name of a volume of the pod
                      rule: "!has(self.sidecars) || self.sidecars.all(s, !has(s.volumeMounts) || s.volumeMounts.all(m, !has(m.name) || has(self.volumes) && self.volumes.exists(v, has(v.name) && v.name == m.name) || m.name.matches('^(data|backups|tls|public-tls|metrics-token|kubernetes|oidc-ca|client-ca|offload|offload-ca|mirror-.*)$')))"
                    - message: "sidecars must not use a name of the operator: meta"
                      rule: "!has(self.sidecars) || !self.sidecars.exists(e, has(e.name) && e.name in ['meta'])"
                    - message: "env must not use a name of the operator: POD_NAME, ZONE, NODE_NAME"
                      rule: "!has(self.env) || !self.env.exists(e, has(e.name) && e.name in ['POD_NAME','ZONE','NODE_NAME'])"
                type: object
                x-kubernetes-validations:
                - message: "the quorum can grow but not shrink: replicas can only increase from 1 to 3 to 5"
                  rule: self.replicas >= oldSelf.replicas
              mirrorSources:
                description: |-
                  Kafka or Tidemill clusters that Mirrors may copy from. A change restarts the brokers. The Secrets are optional volumes, so a
                  missing one affects only its Mirrors.
                items:
                  description: A Kafka or Tidemill cluster that Mirrors may copy from.
                  properties:
                    bootstrapServers:
                      description: Addresses of its Kafka listener, as HOST:PORT.
                      items:
                        maxLength: 260
                        pattern: ^([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                        type: string
                        x-kubernetes-validations:
                        - message: must be HOST:PORT, with a port from 1 to 65535
                          rule: "!self.matches(':[0-9]{1,5}$') || [double(self.find('[0-9]+$'))].all(port, port >= 1.0 && port <= 65535.0)"
                      maxItems: 32
                      minItems: 1
                      type: array
                    egress:
                      description: |-
                        Adds egress rules to the brokers' NetworkPolicy, for namespaces that deny egress by default. Brokers can then reach only their own
                        Cluster, DNS, their bucket, their identity providers and their mirror sources.
                      properties:
                        cidrs:
                          description: Address ranges, such as 10.0.0.0/8. Defaults to all addresses.
                          items:
                            maxLength: 43
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be an address range, such as 10.0.0.0/8
                              rule: isCIDR(self.trim())
                          maxItems: 64
                          type: array
                        loginCidrs:
                          description: Address ranges of the OAuth issuer or of AWS STS. Defaults to all addresses.
                          items:
                            maxLength: 43
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be an address range, such as 10.0.0.0/8
                              rule: isCIDR(self.trim())
                          maxItems: 64
                          type: array
                        ports:
                          description: TCP ports that the source's brokers use besides those in `bootstrapServers`.
                          items:
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          maxItems: 256
                          type: array
                      type: object
                    name:
                      description: The name that a Mirror gives in `spec.source`.
                      maxLength: 48
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    sasl:
                      description: How brokers log in.
                      properties:
                        allowPlaintext:
                          description: >-
                            Allows PLAIN and OAUTHBEARER without `tls`. Anyone on the network can then read
                            the password or token.
                          type: boolean
                        aws:
                          description: The settings of AWS_MSK_IAM.
                          properties:
                            region:
                              description: The region of the MSK cluster.
                              maxLength: 32
                              minLength: 1
                              pattern: ^[-a-z0-9]+$
                              type: string
                            roleArn:
                              description: >-
                                The IAM role for IRSA, which is set on the ServiceAccount CLUSTER-broker. Omit
                                it for EKS Pod Identity.
                              maxLength: 2048
                              pattern: ^arn:[-a-z]+:iam::[0-9]+:role/[!-~]+$
                              type: string
                          required:
                          - region
                          type: object
                        extensions:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: >-
                            Up to 16 SASL extensions for OAUTHBEARER, such as `logicalCluster` and
                            `identityPoolId`.
                          maxProperties: 64
                          type: object
                          x-kubernetes-validations:
                          - message: >-
                              must have at most 16 entries, with names of letters other than auth, and values
                              of printable ASCII
                            rule: >-
                              size(self) <= 16 && self.all(k, k != 'auth' && k.matches('^[A-Za-z]+$') &&
                              self[k].matches('^[ -~]+$'))
                        mechanism:
                          description: The SASL mechanism. Only SCRAM works without `tls` by default.
                          enum:
                          - SCRAM-SHA-256
                          - SCRAM-SHA-512
                          - PLAIN
                          - OAUTHBEARER
                          - AWS_MSK_IAM
                          type: string
                        oauth:
                          description: Requests the tokens for OAUTHBEARER from an issuer, with client credentials.
                          properties:
                            audience:
                              description: Audience to request.
                              maxLength: 1024
                              minLength: 1
                              type: string
                            ca:
                              description: ConfigMap with the issuer's CA certificates. Defaults to the public CAs.
                              properties:
                                key:
                                  description: Key in the ConfigMap. Defaults to ca.crt.
                                  maxLength: 253
                                  minLength: 1
                                  pattern: ^[-._a-zA-Z0-9]+$
                                  type: string
                                name:
                                  description: Name of the ConfigMap.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            clientId:
                              description: The client's ID.
                              maxLength: 256
                              minLength: 1
                              type: string
                            scope:
                              description: Scopes to request, separated by spaces.
                              maxLength: 1024
                              minLength: 1
                              type: string
                            tokenUrl:
                              description: The issuer's token endpoint.
                              maxLength: 2048
                              pattern: ^https://
                              type: string
                              x-kubernetes-validations:
                              - message: must be an https URL without a user name or password
                                rule: self.matches(r'^https://[^/?#@\s]+([/?#]|$)')
                          required:
                          - clientId
                          - tokenUrl
                          type: object
                        secretRef:
                          description: |-
                            Secret with the keys `username` and `password`, or with `token` for OAUTHBEARER. The Secret of a Tidemill User has all three.
                            With `oauth`, the key is `clientSecret`. AWS_MSK_IAM takes `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and uses the pod's
                            identity if there is no Secret.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        username:
                          description: The user's name, for a Secret that has only the password.
                          maxLength: 256
                          minLength: 1
                          type: string
                      required:
                      - mechanism
                      type: object
                      x-kubernetes-validations:
                      - message: OAUTHBEARER takes no username
                        rule: "!has(self.username) || self.mechanism != 'OAUTHBEARER'"
                      - message: aws is required for AWS_MSK_IAM, and allowed only there
                        rule: has(self.aws) == (self.mechanism == 'AWS_MSK_IAM')
                      - message: secretRef is required, except for AWS_MSK_IAM
                        rule: has(self.secretRef) || has(self.aws)
                      - message: oauth and extensions are only for OAUTHBEARER
                        rule: "!(has(self.oauth) || has(self.extensions)) || self.mechanism == 'OAUTHBEARER'"
                      - message: AWS_MSK_IAM takes no username
                        rule: "!has(self.username) || self.mechanism != 'AWS_MSK_IAM'"
                      - message: secretRef and aws.roleArn are mutually exclusive
                        rule: "!(has(self.secretRef) && has(self.aws) && has(self.aws.roleArn))"
                    schemaRegistry:
                      description: >-
                        The source's schema registry, which its Mirrors copy with the same IDs. It does
                        not inherit `tls` or `sasl`.
                      properties:
                        allowPlaintext:
                          description: >-
                            Allows authentication at an http URL. Anyone on the network can then read the
                            password or token.
                          type: boolean
                        basic:
                          description: Basic authentication.
                          properties:
                            secretRef:
                              description: Secret with the keys `username` and `password`.
                              properties:
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            username:
                              description: The user's name, for a Secret that has only the password.
                              maxLength: 256
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: must not contain a colon
                                rule: "!self.contains(':')"
                          required:
                          - secretRef
                          type: object
                        bearer:
                          description: Authentication with a bearer token.
                          properties:
                            secretRef:
                              description: Secret with the key `token`.
                              properties:
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                          required:
                          - secretRef
                          type: object
                        tls:
                          description: Certificates for an https URL. By default, brokers trust the public CAs.
                          properties:
                            ca:
                              description: ConfigMap with the CA certificates to trust.
                              properties:
                                key:
                                  description: Key in the ConfigMap. Defaults to ca.crt.
                                  maxLength: 253
                                  minLength: 1
                                  pattern: ^[-._a-zA-Z0-9]+$
                                  type: string
                                name:
                                  description: Name of the ConfigMap.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            caSecretRef:
                              description: Secret with the CA certificates to trust.
                              properties:
                                key:
                                  description: Key in the Secret. Defaults to ca.crt.
                                  maxLength: 253
                                  minLength: 1
                                  pattern: ^[-._a-zA-Z0-9]+$
                                  type: string
                                name:
                                  description: Name of the Secret.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            certificateSecretRef:
                              description: Secret with a client certificate, in the keys `tls.crt` and `tls.key`.
                              properties:
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: ca and caSecretRef are mutually exclusive
                            rule: "!(has(self.ca) && has(self.caSecretRef))"
                        url:
                          description: Its base URL, without credentials or a query.
                          maxLength: 2048
                          pattern: ^https?://[^@?# ]+$
                          type: string
                          x-kubernetes-validations:
                          - message: must be an http or https URL with a host, in ASCII
                            rule: self.matches('^[!-~]*$') && !self.matches('^https?://[/:]')
                      required:
                      - url
                      type: object
                      x-kubernetes-validations:
                      - message: basic and bearer are mutually exclusive
                        rule: "!(has(self.basic) && has(self.bearer))"
                      - message: tls needs an https URL
                        rule: self.url.startsWith('https:') || !has(self.tls)
                      - message: basic and bearer need an https URL or allowPlaintext
                        rule: >-
                          self.url.startsWith('https:') || !(has(self.basic) || has(self.bearer)) ||
                          (has(self.allowPlaintext) && self.allowPlaintext)
                    tls:
                      description: "Turns TLS on. `tls: {}` trusts the public CAs."
                      properties:
                        ca:
                          description: >-
                            ConfigMap with the CA certificates to trust, such as CLUSTER-ca of another
                            Tidemill Cluster.
                          properties:
                            key:
                              description: Key in the ConfigMap. Defaults to ca.crt.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[-._a-zA-Z0-9]+$
                              type: string
                            name:
                              description: Name of the ConfigMap.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        caSecretRef:
                          description: Secret with the CA certificates to trust.
                          properties:
                            key:
                              description: Key in the Secret. Defaults to ca.crt.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[-._a-zA-Z0-9]+$
                              type: string
                            name:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        certificateSecretRef:
                          description: Secret with a client certificate, in the keys `tls.crt` and `tls.key`.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        pinned:
                          description: >-
                            ConfigMap with the certificates of all the source's brokers, to trust instead
                            of a CA. Their names are not checked.
                          properties:
                            key:
                              description: Key in the ConfigMap. Defaults to tls.crt.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[-._a-zA-Z0-9]+$
                              type: string
                            name:
                              description: Name of the ConfigMap.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        serverName:
                          description: >-
                            The name that the certificate of every source broker must have. Defaults to
                            that broker's own address.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[A-Za-z0-9.:_-]+$
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: ca and caSecretRef are mutually exclusive
                        rule: "!(has(self.ca) && has(self.caSecretRef))"
                      - message: pinned excludes ca and caSecretRef
                        rule: "!has(self.pinned) || !(has(self.ca) || has(self.caSecretRef))"
                  required:
                  - bootstrapServers
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: >-
                      PLAIN and OAUTHBEARER send their secret to the source, and need tls or
                      sasl.allowPlaintext; AWS_MSK_IAM needs tls
                    rule: >-
                      has(self.tls) || !has(self.sasl) || self.sasl.mechanism == 'SCRAM-SHA-256' ||
                      self.sasl.mechanism == 'SCRAM-SHA-512' || (self.sasl.mechanism != 'AWS_MSK_IAM' &&
                      has(self.sasl.allowPlaintext) && self.sasl.allowPlaintext)
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: brokers have one AWS identity, so every sasl.aws.roleArn must be the same
                  rule: >-
                    self.all(a, !has(a.sasl) || !has(a.sasl.aws) || !has(a.sasl.aws.roleArn) ||
                    self.all(b, !has(b.sasl) || !has(b.sasl.aws) || !has(b.sasl.aws.roleArn) ||
                    a.sasl.aws.roleArn == b.sasl.aws.roleArn))
              nodeReplacement:
                description: |-
                  With `nodeReplacement: {}`, the operator replaces a bookie or quorum member whose volume is tied to a node that is gone or
                  cordoned. It deletes one claim at a time, and never one that may hold the last replica of a record.
                properties:
                  after:
                    description: >-
                      How long a pod stays pending, with its node gone or cordoned, before its volume
                      is given up. Defaults to 5m.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                  drainFirst:
                    description: >-
                      Whether a bookie on a cordoned node is drained and moved. Until then, its
                      disruption budget allows no eviction. Defaults to true.
                    type: boolean
                  removalMarks:
                    description: >-
                      If set, a cordon means removal only if the node has one of these taints, labels
                      or annotations, as KEY or KEY=VALUE.
                    items:
                      maxLength: 381
                      pattern: ^[A-Za-z0-9][-A-Za-z0-9_./]*(=.*)?$
                      type: string
                    maxItems: 16
                    type: array
                type: object
              offload:
                description: >-
                  Object storage for closed ledgers. With it, topics are offloaded unless they
                  opt out. It cannot be removed once it is in use.
                properties:
                  bucket:
                    description: Name of the bucket, or of the Azure container. Immutable.
                    maxLength: 63
                    minLength: 3
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must consist of letters, digits, '.', '_', '-' and '=', without a scheme or a
                        prefix
                      rule: self.matches('^[A-Za-z0-9._=-]*$')
                  ca:
                    description: >-
                      CA certificates of a store with a private CA, which are trusted besides the
                      public ones. Brokers read them when they start.
                    properties:
                      key:
                        description: Key in the ConfigMap. Defaults to ca.crt.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: Name of the ConfigMap.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                    required:
                    - name
                    type: object
                  checksums:
                    description: Whether uploads have a checksum.
                    enum:
                    - Auto
                    - Always
                    - Never
                    type: string
                  credentials:
                    description: "Where the brokers get their credentials. There is no default: set exactly one source."
                    properties:
                      instanceMetadata:
                        description: If true, brokers get credentials from the node's instance metadata service.
                        type: boolean
                      secretRef:
                        description: |-
                          Secret with the credentials. For S3 its keys are `accesskey` and `secretkey`, or `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; for
                          GCS `key.json`; for Azure `AZURE_STORAGE_ACCOUNT_KEY`.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                            type: string
                        required:
                        - name
                        type: object
                      workloadIdentity:
                        description: Uses the identity of the ServiceAccount CLUSTER-broker.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 1024
                              type: string
                            description: Annotations of the ServiceAccount, such as `eks.amazonaws.com/role-arn`.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: >-
                                a key must be at most 63 letters, digits, dashes, underscores and dots, with an
                                optional prefix such as example.com/
                              messageExpression: "'%s: a key must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/'.format([self.filter(k, !(k.matches('(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))[0]])"
                              rule: >-
                                self.all(k,
                                k.matches('(?i)^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        type: object
                    type: object
                  egress:
                    description: |-
                      Adds egress rules to the brokers' NetworkPolicy, for namespaces that deny egress by default. Brokers can then reach only their own
                      Cluster, DNS, the node's service for their credentials, their mirror sources and what is listed here.
                    properties:
                      cidrs:
                        description: Address ranges, such as 10.0.0.0/8. Defaults to all addresses.
                        items:
                          maxLength: 43
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: must be an address range, such as 10.0.0.0/8
                            rule: isCIDR(self.trim())
                        maxItems: 64
                        type: array
                      ports:
                        description: TCP ports. Defaults to 443 and the port of `endpoint`.
                        items:
                          format: int32
                          maximum: 65535
                          minimum: 1
                          type: integer
                        maxItems: 16
                        type: array
                    type: object
                  endpoint:
                    description: URL of an S3-compatible service.
                    maxLength: 512
                    pattern: ^https?://
                    type: string
                    x-kubernetes-validations:
                    - message: must be an http:// or https:// URL without a user name or a query
                      rule: "!self.contains('://') || self.matches(r'^https?://[^/?#@\\s]+(/[^?#\\s]*)?$')"
                  kmsKey:
                    description: >-
                      ID, ARN or alias of the KMS key with which new objects are encrypted. Only for
                      S3. Defaults to the bucket's own setting.
                    maxLength: 2048
                    minLength: 1
                    pattern: ^[!-~]+$
                    type: string
                  prefix:
                    description: Prefix of all object keys. No other cluster may write to it. Immutable.
                    maxLength: 256
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        each part between slashes must consist of letters, digits, '.', '_', '-' and
                        '=', and must not be '.' or '..'
                      rule: >-
                        self.matches('^/*([A-Za-z0-9._=-]+/?)*/*$') &&
                        !self.matches('(^|/)[.][.]?(/|$)')
                  provider:
                    description: Kind of object store.
                    enum:
                    - S3
                    - GCS
                    - Azure
                    type: string
                  region:
                    description: Region of the bucket.
                    maxLength: 64
                    minLength: 1
                    type: string
                  storageAccount:
                    description: Name of the storage account. Required for Azure.
                    maxLength: 24
                    minLength: 3
                    pattern: ^[a-z0-9]+$
                    type: string
                required:
                - bucket
                type: object
                x-kubernetes-validations:
                - message: bucket and prefix are immutable, because offloaded data is stored there
                  rule: >-
                    self.bucket == oldSelf.bucket && has(self.prefix) == has(oldSelf.prefix) &&
                    (!has(self.prefix) || self.prefix == oldSelf.prefix)
                - message: >-
                    credentials must have exactly one of secretRef, workloadIdentity and
                    instanceMetadata
                  rule: >-
                    has(self.credentials) && [has(self.credentials.secretRef),
                    has(self.credentials.workloadIdentity), has(self.credentials.instanceMetadata) &&
                    self.credentials.instanceMetadata].exists_one(set, set)
                - message: storageAccount must be set for the provider Azure, and only for it
                  rule: has(self.storageAccount) == (has(self.provider) && self.provider == 'Azure')
                - message: "kmsKey is only for the provider S3: elsewhere, set the key as the default of the bucket"
                  rule: "!has(self.kmsKey) || !has(self.provider) || self.provider == 'S3'"
              omitKeysFromBackups:
                description: >-
                  Omits SQS secret keys and the keys that sign receipts from backup files and the
                  bucket. A change restarts the quorum's pods.
                type: boolean
              paused:
                description: >-
                  If true, the operator changes no pods and volumes. It still renews
                  certificates, and updates disruption budgets, backups and the status.
                type: boolean
              placement:
                default: {}
                description: Pod placement.
                properties:
                  minZones:
                    description: |-
                      The number of zones that `zoneSpread: Required` expects. While fewer have nodes, each zone takes one new pod of the quorum and of each
                      pool, and the others stay pending. A pool that lists fewer `zones` expects only those. By default, only zones with nodes count.
                    format: int32
                    maximum: 32
                    minimum: 1
                    type: integer
                  nodeSpread:
                    description: How strictly pods are spread.
                    enum:
                    - Preferred
                    - Required
                    type: string
                  preferClientZone:
                    description: >-
                      Whether the Services for any broker send a client to a broker in its own zone,
                      if one is ready. Defaults to true.
                    type: boolean
                  topologyKey:
                    default: topology.kubernetes.io/zone
                    description: >-
                      Node label that identifies the failure zone. Pods and replicas are spread
                      across its values.
                    maxLength: 316
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be at most 63 letters, digits, dashes, underscores and dots, with an
                        optional prefix such as example.com/
                      rule: >-
                        self.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')
                  zoneSpread:
                    description: How strictly pods are spread.
                    enum:
                    - Preferred
                    - Required
                    type: string
                type: object
              restoreDrill:
                description: >-
                  Makes `restoreFrom` a drill, which writes nothing outside its own volumes and
                  runs no backups. Immutable.
                type: boolean
              restoreFrom:
                description: |-
                  URL of another cluster's bucket and prefix, such as `s3://bucket/old`, from which this Cluster is restored when it is created. It is
                  read with the endpoint and credentials of `offload`, and is never changed. Immutable.
                maxLength: 512
                pattern: ^(s3|gs|az)://[^/]
                type: string
              restoreMetadata:
                description: |-
                  Rebuilds the metadata quorum from the bookies' data and a backup or a surviving member, if it is lost. Bookies and brokers are
                  restarted. Records come back, but other changes after the backup are lost.
                properties:
                  backup:
                    description: >-
                      The name of a file on the claim of `spec.backups`, `latest` for its newest
                      file, `bucket` for the newest catalog in `spec.offload`, or `none`.
                    maxLength: 128
                    minLength: 1
                    pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                    type: string
                  drill:
                    description: >-
                      Restores as a drill, which writes nothing outside its own volumes and runs no
                      backups. A drill cannot be ended.
                    type: boolean
                  id:
                    description: Identifies the request, which is used once. Change it to restore again.
                    maxLength: 64
                    minLength: 1
                    type: string
                  member:
                    description: |-
                      Instead of `backup`, the pod of a quorum member that still has its data, such as `orders-meta-0`. Once a majority has empty
                      volumes, its metadata is exported to the claim of `spec.backups`, and then its volume is replaced.
                    maxLength: 63
                    pattern: ^[a-z0-9-]+-meta-[0-4]$
                    type: string
                required:
                - id
                type: object
                x-kubernetes-validations:
                - message: set exactly one of backup and member
                  rule: has(self.backup) != has(self.member)
                - message: >-
                    a drill requires backup, because a restore from a member replaces that member's
                    volume
                  rule: "!has(self.member) || !has(self.drill) || !self.drill"
              security:
                description: |-
                  Authentication of clients. They need TLS and the credentials of a User, unless `openListeners` is true. A Cluster that is created
                  without this field gets the User NAME-app. A Cluster that an earlier operator created without it stays open until it is set.
                properties:
                  audience:
                    description: >-
                      Audience that ServiceAccount and OIDC tokens must name. Defaults to
                      NAME.NAMESPACE.tidemill.
                    maxLength: 256
                    minLength: 1
                    pattern: ^[!-~]+$
                    type: string
                  clientCa:
                    description: CA certificates that sign client certificates.
                    properties:
                      key:
                        description: Key in the ConfigMap. Defaults to ca.crt.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: Name of the ConfigMap.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                    required:
                    - name
                    type: object
                  delegations:
                    description: >-
                      Other namespaces that may declare Users of this Cluster, and the most that
                      those Users may have.
                    items:
                      description: What the Users of one namespace may have.
                      properties:
                        grants:
                          description: >-
                            Grants as PERMISSION:KIND:NAME, such as `write:topic:shop-*`. Each grant of a
                            User must be covered by one of them.
                          items:
                            maxLength: 300
                            minLength: 1
                            pattern: >-
                              ^((deny:)?(describe|read|write|manage|all|create|delete|alter|configure|inspect|full)(,(describe|read|write|manage|all|create|delete|alter|configure|inspect|full))*:(topic|group|queue|exchange|subject|transaction):([^*\p{Cc}]+[*]?|[*])|(describe|manage|all)(,(describe|manage|all))*:cluster(:[*])?|((describe|write|create|alter|configure|inspect|replicate|full)(,(describe|write|create|alter|configure|inspect|replicate|full))*|deny:(describe|write|create|alter|configure|inspect|replicate|full|all)(,(describe|write|create|alter|configure|inspect|replicate|full|all))*):cluster:self)$
                            type: string
                          maxItems: 64
                          type: array
                        limits:
                          description: Limits on the topics and queues that the grants name, all together.
                          properties:
                            partitions:
                              description: Partitions of all its topics, including those of its queues.
                              format: int32
                              maximum: 1000000000
                              minimum: 0
                              type: integer
                            queues:
                              description: Stored and temporary queues, and share groups.
                              format: int32
                              maximum: 1000000000
                              minimum: 0
                              type: integer
                            storedBytes:
                              description: >-
                                Size of one replica on the bookies at which its topics refuse new records, such
                                as 100Gi.
                              maxLength: 24
                              pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                              type: string
                              x-kubernetes-validations:
                              - message: must be a size of at least 0, and below 8Ei
                                rule: "!isQuantity(self) || quantity(self).compareTo(quantity('0')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                          type: object
                        namespace:
                          description: The namespace.
                          maxLength: 63
                          minLength: 1
                          type: string
                        quotas:
                          description: Highest quotas of each User.
                          properties:
                            bytesInPerSecond:
                              description: Bytes published per second, such as 10Mi.
                              maxLength: 24
                              pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                              type: string
                              x-kubernetes-validations:
                              - message: must be a size of at least 1, and below 8Ei
                                rule: "!isQuantity(self) || quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                            bytesOutPerSecond:
                              description: Bytes consumed per second, such as 50Mi.
                              maxLength: 24
                              pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                              type: string
                              x-kubernetes-validations:
                              - message: must be a size of at least 1, and below 8Ei
                                rule: "!isQuantity(self) || quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                            connections:
                              description: Open connections.
                              format: int32
                              maximum: 1000000000
                              minimum: 1
                              type: integer
                            requestsPerSecond:
                              description: Requests per second.
                              format: int32
                              maximum: 1000000000
                              minimum: 1
                              type: integer
                          type: object
                        usernames:
                          description: |-
                            Names that the namespace's Users may set in `spec.username`, besides those that start with `NAMESPACE.`. List a user here to move
                            it into this namespace.
                          items:
                            maxLength: 253
                            minLength: 1
                            type: string
                          maxItems: 256
                          type: array
                      required:
                      - grants
                      - namespace
                      type: object
                    maxItems: 256
                    type: array
                    x-kubernetes-list-map-keys:
                    - namespace
                    x-kubernetes-list-type: map
                  egressCidrs:
                    description: |-
                      Address ranges of the Kubernetes API server and the OIDC issuers. Only used with `offload.egress` or `mirrorSources[].egress`.
                      Defaults to all addresses.
                    items:
                      maxLength: 43
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: must be an address range, such as 10.0.0.0/8
                        rule: isCIDR(self.trim())
                    maxItems: 64
                    type: array
                  metricsToken:
                    description: >-
                      Bearer token that /metrics of every member requires. Give the chart's
                      `metrics.token` the same one.
                    properties:
                      key:
                        description: Key in the Secret. Defaults to token.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      secretName:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                        type: string
                    required:
                    - secretName
                    type: object
                  oidc:
                    description: OpenID Connect providers whose tokens are accepted.
                    properties:
                      audiences:
                        description: >-
                          Audiences that replace `security.audience` for an issuer. An issuer may have
                          several.
                        items:
                          description: An audience of one issuer's tokens.
                          properties:
                            audience:
                              description: >-
                                A value of the `aud` claim, or of `client_id` in tokens without `aud`. It must
                                not contain a comma.
                              maxLength: 249
                              minLength: 1
                              pattern: ^[!-+.-~-]+$
                              type: string
                            issuer:
                              description: One of `issuers`.
                              maxLength: 512
                              minLength: 1
                              type: string
                          required:
                          - audience
                          - issuer
                          type: object
                        maxItems: 64
                        type: array
                      ca:
                        description: CA certificates of the issuers' HTTPS servers. Defaults to the public CAs.
                        properties:
                          key:
                            description: Key in the ConfigMap. Defaults to ca.crt.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: Name of the ConfigMap.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                            type: string
                        required:
                        - name
                        type: object
                      groupClaims:
                        description: Where an issuer's tokens list their groups. Defaults to /groups.
                        items:
                          description: A claim in one issuer's tokens.
                          properties:
                            claim:
                              description: A JSON Pointer without commas, such as `/oid` or `/realm_access/roles`.
                              maxLength: 249
                              pattern: ^/([!-+.-}-]|~[01])+$
                              type: string
                            issuer:
                              description: One of `issuers`.
                              maxLength: 512
                              minLength: 1
                              type: string
                          required:
                          - claim
                          - issuer
                          type: object
                        maxItems: 8
                        type: array
                      issuers:
                        description: Issuer URLs, exactly as in the tokens' `iss` claim.
                        items:
                          maxLength: 512
                          pattern: ^https://[^,\s]+$
                          type: string
                        maxItems: 8
                        minItems: 1
                        type: array
                      subjectClaims:
                        description: >-
                          Where an issuer's tokens name their subject, such as /oid for Microsoft Entra
                          ID. Defaults to /sub.
                        items:
                          description: A claim in one issuer's tokens.
                          properties:
                            claim:
                              description: A JSON Pointer without commas, such as `/oid` or `/realm_access/roles`.
                              maxLength: 249
                              pattern: ^/([!-+.-}-]|~[01])+$
                              type: string
                            issuer:
                              description: One of `issuers`.
                              maxLength: 512
                              minLength: 1
                              type: string
                          required:
                          - claim
                          - issuer
                          type: object
                        maxItems: 8
                        type: array
                    required:
                    - issuers
                    type: object
                    x-kubernetes-validations:
                    - message: the issuer of each entry in audiences must be in issuers
                      rule: "!has(self.audiences) || self.audiences.all(a, a.issuer in self.issuers)"
                    - message: >-
                        the issuer of each entry in groupClaims must be in issuers, and have only one
                        entry
                      rule: "!has(self.groupClaims) || self.groupClaims.all(c, c.issuer in self.issuers && self.groupClaims.exists_one(d, d.issuer == c.issuer))"
                    - message: >-
                        the issuer of each entry in subjectClaims must be in issuers, and have only one
                        entry
                      rule: "!has(self.subjectClaims) || self.subjectClaims.all(c, c.issuer in self.issuers && self.subjectClaims.exists_one(d, d.issuer == c.issuer))"
                  openListeners:
                    description: >-
                      If true, clients may also connect in plain text, without credentials and with
                      full access. It is the only way to open a Cluster.
                    type: boolean
                  passwordsWithoutTls:
                    description: |-
                      Listeners on which clients without TLS log in with a password, even with `openListeners`. Their passwords and data are
                      readable on the network.
                    items:
                      description: A listener that can accept passwords without TLS.
                      enum:
                      - kafka
                      - kafka-external
                      - amqp
                      - amqp-management
                      - schema-registry
                      type: string
                    maxItems: 5
                    type: array
                type: object
              storagePolicy:
                default: {}
                description: What happens to the volumes when the Cluster is deleted.
                properties:
                  whenDeleted:
                    default: Retain
                    description: >-
                      Retain keeps the volumes, so that an accidental prune loses no data. Delete
                      deletes them with the Cluster.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
              tls:
                description: Certificates, and encryption between the roles.
                properties:
                  ca:
                    description: >-
                      The CA of all certificates that the operator issues. By default, the operator
                      creates one. A change rotates the CA.
                    properties:
                      issuerRef:
                        description: >-
                          A cluster-wide cert-manager issuer that signs an intermediate CA for this
                          Cluster.
                        properties:
                          group:
                            description: API group of the issuer. Defaults to cert-manager.io.
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            description: Kind of the issuer, which must end in ClusterIssuer. Defaults to ClusterIssuer.
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9]*ClusterIssuer$
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      secretName:
                        description: |-
                          Secret in the operator's namespace with the CA's `tls.crt` and `tls.key`, and optionally its root in `ca.crt`. The Secret's
                          annotation `tidemill.dev/ca-for` must list this Cluster as NAMESPACE/NAME.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: ca needs exactly one of secretName and issuerRef
                      rule: has(self.secretName) != has(self.issuerRef)
                  certificateLifetime:
                    description: >-
                      Lifetime of the certificates that the operator issues, from 10m to 365d. They
                      are renewed after two thirds of it. Defaults to 90d.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 10m to 365d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 600000.0 && ms <= 31536000000.0)"
                  hosts:
                    description: >-
                      Additional DNS names and IP addresses in the brokers' certificate, such as
                      those of a load balancer.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^([*][.])?[a-zA-Z0-9.:-]+$
                      type: string
                      x-kubernetes-validations:
                      - message: names that end in .tidemill.internal are reserved for roles
                        rule: "!self.lowerAscii().endsWith('.tidemill.internal')"
                    maxItems: 64
                    type: array
                  internal:
                    description: |-
                      Brokers, bookies, the quorum and the operator use mutual TLS with each other. An older Cluster without it gets it with its next
                      rolling update, or at once if this is true. It cannot be set to false.
                    type: boolean
                    x-kubernetes-validations:
                    - message: "tls.internal cannot be false, because the roles always use mutual TLS: remove the field"
                      rule: self
                  issuerRef:
                    description: A cert-manager issuer of the certificate that clients see.
                    properties:
                      group:
                        description: API group of the issuer. Defaults to cert-manager.io.
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        description: Kind of the issuer, such as ClusterIssuer. Defaults to Issuer.
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Name of the issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  rotationDelay:
                    description: >-
                      How long clients get to load the new CA after the annotation
                      `tidemill.dev/rotate-ca` changes, at most 30d. Defaults to 5m.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 0s to 30d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 0.0 && ms <= 2592000000.0)"
                  secretName:
                    description: >-
                      Secret with the `tls.crt` and `tls.key` that clients see. By default, they see
                      a certificate of the Cluster's CA.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: secretName and issuerRef are mutually exclusive
                  rule: "!(has(self.secretName) && has(self.issuerRef))"
              topicDefaults:
                description: Default settings for the Topics of this Cluster.
                properties:
                  ackQuorum:
                    description: Number of replicas that must be on disk before a record is acknowledged.
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                  copies:
                    description: "Replication factor: the number of bookies that store each record."
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                  deletionProtection:
                    description: |-
                      If true, each Topic has deletion protection unless it sets `deletionProtection` to false. Removing this default, or setting
                      it to false, lifts no protection.
                    type: boolean
                  retentionBytes:
                    description: Maximum size of each partition, such as 10Gi.
                    maxLength: 24
                    pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size of at least 1, and below 8Ei
                      rule: "!isQuantity(self) || quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                  retentionTime:
                    description: How long records are kept, such as 7d.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 1ms to 36600d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1.0 && ms <= 3162240000000.0)"
                type: object
                x-kubernetes-validations:
                - message: ackQuorum must not exceed copies
                  rule: "!has(self.copies) || !has(self.ackQuorum) || self.copies >= self.ackQuorum"
                - message: an ackQuorum above 3 requires copies, which defaults to 3
                  rule: has(self.copies) || !has(self.ackQuorum) || self.ackQuorum <= 3
              updates:
                default: {}
                description: When and how rolling updates run.
                properties:
                  approvedPlan:
                    description: Hash of the plan that is approved, from `status.plan.hash`.
                    maxLength: 64
                    minLength: 1
                    type: string
                  maxConcurrent:
                    default: 1
                    description: >-
                      Number of brokers that are replaced at the same time. Bookies and quorum
                      members are always replaced one at a time.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  strategy:
                    default: Auto
                    description: >-
                      Auto replaces pods as soon as it is safe. Approve waits until `approvedPlan`
                      matches `status.plan.hash`.
                    enum:
                    - Auto
                    - Approve
                    type: string
                  windows:
                    description: >-
                      Maintenance windows, in UTC, during which pods may be replaced. Defaults to any
                      time.
                    items:
                      description: A weekly maintenance window.
                      properties:
                        days:
                          description: Days on which the window starts. Defaults to every day.
                          items:
                            description: A day of the week.
                            enum:
                            - Mon
                            - Tue
                            - Wed
                            - Thu
                            - Fri
                            - Sat
                            - Sun
                            type: string
                          maxItems: 7
                          type: array
                        duration:
                          description: Length of the window, at most 24h.
                          maxLength: 32
                          pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration from 1ms to 24h
                            rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1.0 && ms <= 86400000.0)"
                        start:
                          description: Start time as HH:MM in UTC.
                          maxLength: 5
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                          type: string
                      required:
                      - duration
                      - start
                      type: object
                    maxItems: 16
                    type: array
                type: object
              version:
                description: >-
                  Tidemill version, such as 0.6.0. Defaults to the operator's version when the
                  Cluster is created, and then stays pinned.
                maxLength: 128
                minLength: 1
                pattern: ^[A-Za-z0-9_][A-Za-z0-9._-]*$
                type: string
              virtualHosts:
                description: >-
                  Virtual hosts with their policies. Removing an entry deletes its settings and
                  policies, but no queue or exchange.
                items:
                  description: A virtual host with its policies.
                  properties:
                    defaultQueueType:
                      description: "The type of a durable queue that is declared without one: classic (default), quorum or stream."
                      maxLength: 7
                      pattern: ^(classic|quorum|stream)$
                      type: string
                    description:
                      description: Text without effect.
                      maxLength: 1024
                      type: string
                    name:
                      description: Its name for clients, such as `/` or `shop`.
                      maxLength: 255
                      minLength: 1
                      type: string
                    operatorPolicies:
                      description: |-
                        Limits that policies and arguments cannot raise. They cannot set exchanges, routing keys, consumer-timeout, max-age,
                        dead-letter-strategy or initial-cluster-size.
                      items:
                        description: Settings for the queues and exchanges whose names match a pattern.
                        properties:
                          applyTo:
                            description: "What it can match: all (default), exchanges, queues, `classic_queues`, `quorum_queues` or streams."
                            maxLength: 14
                            pattern: ^(all|exchanges|queues|classic_queues|quorum_queues|streams)$
                            type: string
                          definition:
                            description: What it sets.
                            properties:
                              alternate-exchange:
                                description: The exchange that gets the messages which match no binding.
                                maxLength: 255
                                type: string
                              consumer-timeout:
                                description: Milliseconds for which a consumer may hold a message.
                                format: int64
                                maximum: 31622400000
                                minimum: 1
                                type: integer
                              dead-letter-exchange:
                                description: The exchange that gets dead letters. Empty is the default exchange.
                                maxLength: 255
                                type: string
                              dead-letter-routing-key:
                                description: The routing key of dead letters.
                                maxLength: 255
                                type: string
                              dead-letter-strategy:
                                description: |-
                                  With at-least-once, a dead letter stays in its queue until its exchange routes it. Defaults to at-most-once. A policy with it
                                  matches only quorum queues.
                                maxLength: 13
                                pattern: ^(at-most-once|at-least-once)$
                                type: string
                              delivery-limit:
                                description: >-
                                  Redeliveries before a message is given up, or -1. A policy with it matches only
                                  quorum queues.
                                format: int64
                                maximum: 999
                                minimum: -1
                                type: integer
                              expires:
                                description: >-
                                  Milliseconds after which an unused queue is deleted, if an AMQP client declared
                                  it.
                                format: int64
                                maximum: 31622400000
                                minimum: 1
                                type: integer
                              initial-cluster-size:
                                description: >-
                                  Above 3, the replication factor of new streams, of which at most 7 take effect.
                                  A policy with it matches only streams.
                                format: int64
                                maximum: 255
                                minimum: 0
                                type: integer
                              max-age:
                                description: >-
                                  How long a stream keeps messages, such as 7D. A policy with it matches only
                                  streams.
                                maxLength: 20
                                pattern: ^0*[1-9][0-9]*[YMDhms]$
                                type: string
                              max-length:
                                description: The most messages that may wait.
                                format: int64
                                maximum: 1000000000000000
                                minimum: 0
                                type: integer
                              max-length-bytes:
                                description: The same for the bytes of their bodies.
                                format: int64
                                maximum: 1000000000000000
                                minimum: 0
                                type: integer
                              message-ttl:
                                description: Milliseconds after which a message expires.
                                format: int64
                                maximum: 31622400000
                                minimum: 0
                                type: integer
                              overflow:
                                description: "What happens at a length limit: drop-head, reject-publish or reject-publish-dlx."
                                maxLength: 18
                                pattern: ^(drop-head|reject-publish|reject-publish-dlx)$
                                type: string
                              target-group-size:
                                description: |-
                                  Above 3, the replication factor of new and existing queues, of which at most 7 take effect. A policy with it matches only
                                  quorum queues.
                                format: int64
                                maximum: 255
                                minimum: 0
                                type: integer
                            type: object
                            x-kubernetes-validations:
                            - message: >-
                                an operator policy cannot set alternate-exchange, dead-letter-exchange,
                                dead-letter-routing-key, consumer-timeout, max-age, dead-letter-strategy,
                                initial-cluster-size
                              rule: "!has(self.alternate__dash__exchange) && !has(self.dead__dash__letter__dash__exchange) && !has(self.dead__dash__letter__dash__routing__dash__key) && !has(self.consumer__dash__timeout) && !has(self.max__dash__age) && !has(self.dead__dash__letter__dash__strategy) && !has(self.initial__dash__cluster__dash__size)"
                          name:
                            description: Its name.
                            maxLength: 255
                            minLength: 1
                            type: string
                          pattern:
                            description: A regular expression, which matches anywhere in a name unless it is anchored.
                            maxLength: 1024
                            type: string
                          priority:
                            description: The highest one wins. Defaults to 0.
                            format: int32
                            maximum: 1000000
                            minimum: -1000000
                            type: integer
                        required:
                        - definition
                        - name
                        - pattern
                        type: object
                      maxItems: 256
                      type: array
                      x-kubernetes-validations:
                      - message: each policy must have another name
                        rule: "[0,1,2,3,4,5,6,7].all(i, i >= size(self) || [0,1,2,3,4,5,6,7].all(j, j >= i || self[i].name != self[j].name))"
                    policies:
                      description: >-
                        Settings for the queues and exchanges whose names match. Only the one with the
                        highest priority applies.
                      items:
                        description: Settings for the queues and exchanges whose names match a pattern.
                        properties:
                          applyTo:
                            description: "What it can match: all (default), exchanges, queues, `classic_queues`, `quorum_queues` or streams."
                            maxLength: 14
                            pattern: ^(all|exchanges|queues|classic_queues|quorum_queues|streams)$
                            type: string
                          definition:
                            description: What it sets.
                            properties:
                              alternate-exchange:
                                description: The exchange that gets the messages which match no binding.
                                maxLength: 255
                                type: string
                              consumer-timeout:
                                description: Milliseconds for which a consumer may hold a message.
                                format: int64
                                maximum: 31622400000
                                minimum: 1
                                type: integer
                              dead-letter-exchange:
                                description: The exchange that gets dead letters. Empty is the default exchange.
                                maxLength: 255
                                type: string
                              dead-letter-routing-key:
                                description: The routing key of dead letters.
                                maxLength: 255
                                type: string
                              dead-letter-strategy:
                                description: |-
                                  With at-least-once, a dead letter stays in its queue until its exchange routes it. Defaults to at-most-once. A policy with it
                                  matches only quorum queues.
                                maxLength: 13
                                pattern: ^(at-most-once|at-least-once)$
                                type: string
                              delivery-limit:
                                description: >-
                                  Redeliveries before a message is given up, or -1. A policy with it matches only
                                  quorum queues.
                                format: int64
                                maximum: 999
                                minimum: -1
                                type: integer
                              expires:
                                description: >-
                                  Milliseconds after which an unused queue is deleted, if an AMQP client declared
                                  it.
                                format: int64
                                maximum: 31622400000
                                minimum: 1
                                type: integer
                              initial-cluster-size:
                                description: >-
                                  Above 3, the replication factor of new streams, of which at most 7 take effect.
                                  A policy with it matches only streams.
                                format: int64
                                maximum: 255
                                minimum: 0
                                type: integer
                              max-age:
                                description: >-
                                  How long a stream keeps messages, such as 7D. A policy with it matches only
                                  streams.
                                maxLength: 20
                                pattern: ^0*[1-9][0-9]*[YMDhms]$
                                type: string
                              max-length:
                                description: The most messages that may wait.
                                format: int64
                                maximum: 1000000000000000
                                minimum: 0
                                type: integer
                              max-length-bytes:
                                description: The same for the bytes of their bodies.
                                format: int64
                                maximum: 1000000000000000
                                minimum: 0
                                type: integer
                              message-ttl:
                                description: Milliseconds after which a message expires.
                                format: int64
                                maximum: 31622400000
                                minimum: 0
                                type: integer
                              overflow:
                                description: "What happens at a length limit: drop-head, reject-publish or reject-publish-dlx."
                                maxLength: 18
                                pattern: ^(drop-head|reject-publish|reject-publish-dlx)$
                                type: string
                              target-group-size:
                                description: |-
                                  Above 3, the replication factor of new and existing queues, of which at most 7 take effect. A policy with it matches only
                                  quorum queues.
                                format: int64
                                maximum: 255
                                minimum: 0
                                type: integer
                            type: object
                          name:
                            description: Its name.
                            maxLength: 255
                            minLength: 1
                            type: string
                          pattern:
                            description: A regular expression, which matches anywhere in a name unless it is anchored.
                            maxLength: 1024
                            type: string
                          priority:
                            description: The highest one wins. Defaults to 0.
                            format: int32
                            maximum: 1000000
                            minimum: -1000000
                            type: integer
                        required:
                        - definition
                        - name
                        - pattern
                        type: object
                      maxItems: 256
                      type: array
                      x-kubernetes-validations:
                      - message: each policy must have another name
                        rule: "[0,1,2,3,4,5,6,7].all(i, i >= size(self) || [0,1,2,3,4,5,6,7].all(j, j >= i || self[i].name != self[j].name))"
                    tags:
                      description: Labels without effect.
                      items:
                        maxLength: 255
                        minLength: 1
                        type: string
                      maxItems: 32
                      type: array
                  required:
                  - name
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            required:
            - bookiePools
            type: object
            x-kubernetes-validations:
            - message: "version and image are mutually exclusive: image is a full reference, and version sets only the tag of the default image"
              rule: "!(has(self.image) && has(self.version))"
            - message: "restoreFrom is immutable and cannot be added or removed: create a new Cluster instead"
              rule: >-
                has(self.restoreFrom) == has(oldSelf.restoreFrom) && (!has(self.restoreFrom) ||
                self.restoreFrom == oldSelf.restoreFrom)
            - message: "restoreDrill is immutable: create a new Cluster instead"
              rule: >-
                (has(self.restoreDrill) && self.restoreDrill) == (has(oldSelf.restoreDrill) &&
                oldSelf.restoreDrill)
            - fieldPath: .restoreFrom
              message: >-
                restoreFrom requires offload, which gives the endpoint, the credentials and a
                new prefix
              optionalOldSelf: true
              rule: "(!has(self.restoreFrom) || has(self.offload)) || oldSelf.hasValue() && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload)) && (has(self.restoreFrom) ? has(oldSelf.value().restoreFrom) && self.restoreFrom == oldSelf.value().restoreFrom : !has(oldSelf.value().restoreFrom))"
            - fieldPath: .restoreFrom
              message: >-
                restoreFrom must differ from the bucket and prefix of offload, and neither may
                be inside the other
              optionalOldSelf: true
              rule: "(!has(self.restoreFrom) || !has(self.offload) || !((!has(self.offload.provider) || self.offload.provider == 'S3' ? 's3://' : self.offload.provider == 'GCS' ? 'gs://' : 'az://') + (self.offload.bucket + '/' + (has(self.offload.prefix) ? self.offload.prefix.find('[^/].*') : '')).find('.*[^/]') + '/').startsWith((self.restoreFrom.find('.*[^/]') + '/')) && !(self.restoreFrom.find('.*[^/]') + '/').startsWith(((!has(self.offload.provider) || self.offload.provider == 'S3' ? 's3://' : self.offload.provider == 'GCS' ? 'gs://' : 'az://') + (self.offload.bucket + '/' + (has(self.offload.prefix) ? self.offload.prefix.find('[^/].*') : '')).find('.*[^/]') + '/'))) || oldSelf.hasValue() && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload)) && (has(self.restoreFrom) ? has(oldSelf.value().restoreFrom) && self.restoreFrom == oldSelf.value().restoreFrom : !has(oldSelf.value().restoreFrom))"
            - fieldPath: .backups.claimName
              message: backups.claimName is required, because the Cluster has no offload
              optionalOldSelf: true
              rule: "(!has(self.backups) || has(self.backups.claimName) || has(self.offload)) || oldSelf.hasValue() && (has(self.backups) ? has(oldSelf.value().backups) && self.backups == oldSelf.value().backups : !has(oldSelf.value().backups)) && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload))"
            - fieldPath: .restoreMetadata.backup
              message: >-
                a restore from a file or from latest requires backups.claimName, and one from
                bucket requires offload
              optionalOldSelf: true
              rule: "(!has(self.restoreMetadata) || !has(self.restoreMetadata.backup) || self.restoreMetadata.backup == 'none' || (self.restoreMetadata.backup == 'bucket' ? has(self.offload) : has(self.backups) && has(self.backups.claimName))) || oldSelf.hasValue() && (has(self.backups) ? has(oldSelf.value().backups) && self.backups == oldSelf.value().backups : !has(oldSelf.value().backups)) && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload)) && (has(self.restoreMetadata) ? has(oldSelf.value().restoreMetadata) && self.restoreMetadata == oldSelf.value().restoreMetadata : !has(oldSelf.value().restoreMetadata))"
            - fieldPath: .restoreMetadata.member
              message: a restore from a member requires backups.claimName, where its export is kept
              optionalOldSelf: true
              rule: "(!has(self.restoreMetadata) || !has(self.restoreMetadata.member) || has(self.backups) && has(self.backups.claimName)) || oldSelf.hasValue() && (has(self.backups) ? has(oldSelf.value().backups) && self.backups == oldSelf.value().backups : !has(oldSelf.value().backups)) && (has(self.restoreMetadata) ? has(oldSelf.value().restoreMetadata) && self.restoreMetadata == oldSelf.value().restoreMetadata : !has(oldSelf.value().restoreMetadata))"
            - fieldPath: .restoreDrill
              message: >-
                restoreDrill requires restoreFrom; to rehearse restoreMetadata, set
                restoreMetadata.drill
              optionalOldSelf: true
              rule: "(!has(self.restoreDrill) || !self.restoreDrill || has(self.restoreFrom)) || oldSelf.hasValue() && (has(self.restoreDrill) ? has(oldSelf.value().restoreDrill) && self.restoreDrill == oldSelf.value().restoreDrill : !has(oldSelf.value().restoreDrill)) && (has(self.restoreFrom) ? has(oldSelf.value().restoreFrom) && self.restoreFrom == oldSelf.value().restoreFrom : !has(oldSelf.value().restoreFrom))"
            - fieldPath: .config
              message: "broker.kafka-auto-create-topics and a listener's autoCreateTopics are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!has(self.config) || !('broker.kafka-auto-create-topics' in self.config) || !has(self.listeners) || !self.listeners.exists(l, has(l.autoCreateTopics) && l.autoCreateTopics)) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.listeners) ? has(oldSelf.value().listeners) && self.listeners == oldSelf.value().listeners : !has(oldSelf.value().listeners))"
            - fieldPath: .config
              message: "metrics-token-file and security.metricsToken are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!has(self.config) || !has(self.security) || !has(self.security.metricsToken) || !self.config.exists(k, k.endsWith('.metrics-token-file'))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.security) ? has(oldSelf.value().security) && self.security == oldSelf.value().security : !has(oldSelf.value().security))"
            - fieldPath: .listeners
              message: external.advertisedPort must leave a port up to 65535 for each broker
              optionalOldSelf: true
              rule: "(!has(self.listeners) || !self.listeners.exists(l, has(l.external) && l.external.type == 'ClusterIP' && has(l.external.advertisedHost) && !l.external.advertisedHost.contains('{id}') && (has(l.external.advertisedPort) ? l.external.advertisedPort : l.port) + self.brokers.replicas > 65535)) || oldSelf.hasValue() && (has(self.brokers) ? has(oldSelf.value().brokers) && self.brokers == oldSelf.value().brokers : !has(oldSelf.value().brokers)) && (has(self.listeners) ? has(oldSelf.value().listeners) && self.listeners == oldSelf.value().listeners : !has(oldSelf.value().listeners))"
            - fieldPath: .mirrorSources
              message: "brokers have one AWS identity, and offload uses another: omit sasl.aws.roleArn, and give that identity access"
              optionalOldSelf: true
              rule: "(!has(self.mirrorSources) || !(has(self.offload) && (!has(self.offload.provider) || self.offload.provider == 'S3') && has(self.offload.credentials) && has(self.offload.credentials.workloadIdentity)) || self.mirrorSources.all(a, !has(a.sasl) || !has(a.sasl.aws) || !has(a.sasl.aws.roleArn) || has(self.offload.credentials.workloadIdentity.annotations) && 'eks.amazonaws.com/role-arn' in self.offload.credentials.workloadIdentity.annotations && self.offload.credentials.workloadIdentity.annotations['eks.amazonaws.com/role-arn'] == a.sasl.aws.roleArn)) || oldSelf.hasValue() && (has(self.mirrorSources) ? has(oldSelf.value().mirrorSources) && self.mirrorSources == oldSelf.value().mirrorSources : !has(oldSelf.value().mirrorSources)) && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload))"
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: the operator has not reconciled this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of a Cluster.
            properties:
              backups:
                description: The last successful backup, verification and restore.
                properties:
                  lastBackup:
                    description: Name of that file.
                    type: string
                  lastBackupTime:
                    description: When the last good backup file was written.
                    format: date-time
                    type: string
                  lastVerifiedTime:
                    description: When `tidemill offload verify` last found the bucket restorable.
                    format: date-time
                    type: string
                  restoreId:
                    description: >-
                      The last `spec.restoreMetadata.id` that was carried out, or ignored because the
                      quorum had its data.
                    type: string
                type: object
              clusterId:
                description: Unique ID of the cluster, assigned once when the quorum is initialized.
                type: string
              conditions:
                description: Conditions, one per type.
                items:
                  description: One aspect of an object's state.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable message.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: True, False or Unknown.
                      maxLength: 7
                      pattern: ^(True|False|Unknown)$
                      type: string
                    type:
                      description: Type of the condition, such as Ready.
                      maxLength: 316
                      minLength: 1
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoints:
                description: Addresses for clients.
                items:
                  description: An address for clients.
                  properties:
                    address:
                      description: Address as host:port.
                      type: string
                    name:
                      description: Name of the listener.
                      type: string
                  required:
                  - address
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              featureLevel:
                description: Current feature level of the cluster.
                format: int32
                maximum: 10000
                minimum: 1
                type: integer
              image:
                description: Image that the pods should run.
                type: string
              members:
                description: Quorum members and bookies, as recorded by the metadata quorum.
                items:
                  description: A member.
                  properties:
                    drain:
                      description: A bookie's drain, or the estimate for one.
                      properties:
                        percent:
                          description: Progress, once the drain has begun.
                          format: int32
                          maximum: 100
                          minimum: 0
                          type: integer
                        remainingMinutes:
                          description: Estimated time until the bookie is empty.
                          format: int32
                          maximum: 1000000
                          minimum: 0
                          type: integer
                      required:
                      - remainingMinutes
                      type: object
                    name:
                      description: Name of the member's pod.
                      type: string
                    role:
                      description: "Role of the member: meta, bookie or broker."
                      type: string
                    state:
                      description: "State of a bookie: rw, ro, limbo, draining, lost or retired."
                      type: string
                    uuid:
                      description: UUID stored on the member's volume.
                      type: string
                  required:
                  - name
                  - role
                  - uuid
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - uuid
                x-kubernetes-list-type: map
              metaVolumeSize:
                description: >-
                  Size that all of the quorum's volumes have reached, or 0 before one exists.
                  `spec.meta.storage.size` cannot be decreased below it.
                maxLength: 24
                pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                type: string
              observedGeneration:
                description: The generation that this status describes, or -1 before the first reconcile.
                format: int64
                minimum: -1
                type: integer
              offloadUrl:
                description: URL of the bucket and prefix, once brokers have used them.
                type: string
              plan:
                description: Pending steps of an update or a scale-in, and what they are waiting for.
                properties:
                  hash:
                    description: >-
                      Identifies the plan. Set `spec.updates.approvedPlan` to this value to approve
                      it.
                    type: string
                  steps:
                    description: The steps, in order.
                    items:
                      description: A step of a plan.
                      properties:
                        action:
                          description: The action, such as ReplacePod.
                          type: string
                        target:
                          description: The object that the action applies to, such as a pod.
                          type: string
                        waitsFor:
                          description: What the step is waiting for.
                          type: string
                      required:
                      - action
                      - target
                      type: object
                    type: array
                required:
                - hash
                - steps
                type: object
              pools:
                description: State of each bookie pool.
                items:
                  description: A pool of bookies.
                  properties:
                    draining:
                      description: Bookies that are being drained.
                      items:
                        type: string
                      type: array
                    name:
                      description: Name of the pool.
                      maxLength: 63
                      type: string
                    ready:
                      description: Number of ready pods.
                      format: int32
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    replicas:
                      description: Number of pods.
                      format: int32
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    volumeSize:
                      description: >-
                        Size that all of the pool's volumes have reached, or 0 before one exists. Its
                        `storage.size` cannot be decreased below it.
                      maxLength: 24
                      pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                      type: string
                  required:
                  - name
                  - ready
                  - replicas
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              replicas:
                description: Number of broker pods, for the scale subresource.
                format: int32
                maximum: 1000000
                minimum: 0
                type: integer
              security:
                description: State of encryption and authentication.
                properties:
                  audience:
                    description: Audience that ServiceAccount and OIDC tokens must name.
                    type: string
                  authentication:
                    default: ""
                    description: "Authentication of clients in the current pod templates: off, optional or required."
                    type: string
                  caExpires:
                    description: When the CA that issues them expires.
                    format: date-time
                    type: string
                  certificatesExpire:
                    description: When the roles' certificates expire.
                    format: date-time
                    type: string
                  defaultUser:
                    description: >-
                      True while a Cluster that was created without `spec.security` has yet to get
                      its User NAME-app.
                    type: boolean
                  internalTls:
                    default: ""
                    description: "Mutual TLS between the roles in the current pod templates: off, optional or required."
                    type: string
                type: object
              selector:
                description: Label selector of the broker pods, for the scale subresource.
                type: string
              version:
                description: Version that all pods run.
                type: string
            type: object
        required:
        - spec
        title: Cluster
        type: object
        x-kubernetes-validations:
        - message: >-
            a Cluster name must have at most 24 lower-case letters, digits and '-', and
            start with a letter, because pods and volumes are named after it
          rule: >-
            self.metadata.name.size() <= 24 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.meta.storage
          message: "a volume can grow but not shrink: only bookies can move to smaller volumes, by replacing their pool"
          rule: >-
            quantity(self.spec.meta.storage.size).compareTo(quantity(oldSelf.spec.meta.storage.size)) >= 0 || (has(oldSelf.status) && has(oldSelf.status.metaVolumeSize) && quantity(self.spec.meta.storage.size).compareTo(quantity(oldSelf.status.metaVolumeSize)) >= 0)
        - fieldPath: .spec.bookiePools
          message: "a volume can grow but not shrink: only bookies can move to smaller volumes, by replacing their pool"
          rule: >-
            self.spec.bookiePools.all(p, oldSelf.spec.bookiePools.all(o, o.name != p.name
            || quantity(p.storage.size).compareTo(quantity(o.storage.size)) >= 0) ||
            (has(oldSelf.status) && has(oldSelf.status.pools) && oldSelf.status.pools.exists(s, s.name
            == p.name && has(s.volumeSize) &&
            quantity(p.storage.size).compareTo(quantity(s.volumeSize)) >= 0)))
        - message: >-
            a Cluster name must not end in -meta, -broker or -bookie, or contain -bookie-,
            because its objects could collide with those of another Cluster
          optionalOldSelf: true
          rule: >-
            (!self.metadata.name.matches('-(meta|broker|bookie)$|-bookie-')) ||
            oldSelf.hasValue()
        - fieldPath: .spec.offload
          message: >-
            offload cannot be removed or get another provider, because records are stored
            in its bucket
          rule: "!has(oldSelf.status) || !has(oldSelf.status.offloadUrl) || (has(self.spec.offload) && oldSelf.status.offloadUrl.startsWith((!has(self.spec.offload.provider) || self.spec.offload.provider == 'S3' ? 's3://' : self.spec.offload.provider == 'GCS' ? 'gs://' : 'az://'))) || !(has(oldSelf.spec.offload) && oldSelf.status.offloadUrl.startsWith((!has(oldSelf.spec.offload.provider) || oldSelf.spec.offload.provider == 'S3' ? 's3://' : oldSelf.spec.offload.provider == 'GCS' ? 'gs://' : 'az://')))"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.brokers.replicas
        statusReplicasPath: .status.replicas
      status: {}
