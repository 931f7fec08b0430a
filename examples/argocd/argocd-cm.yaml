# Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
# Merge into the ConfigMap argocd-cm of Argo CD, so that it derives the health of Tidemill resources from their conditions.
# The scripts are those of health/, the same for all kinds. The last makes sync waves wait for Applications, also your other ones.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
  namespace: argocd
  labels:
    app.kubernetes.io/name: argocd-cm
    app.kubernetes.io/part-of: argocd
data:
  resource.customizations.health.tidemill.dev_Cluster: |
    -- Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
    -- Health of a Cluster, Topic, ConsumerGroup, Exchange, Mirror, Schema or User of tidemill.dev, as its conditions say it. Agrees with kstatus.
    local health = {}

    local function find(conditions, wanted)
      for _, condition in ipairs(conditions or {}) do
        if condition.type == wanted then
          return condition
        end
      end
      return nil
    end

    local function is_true(condition)
      return condition ~= nil and condition.status == "True"
    end

    local status = obj.status or {}
    local generation = obj.metadata.generation

    -- Whatever is said about an older generation, or by nobody, is not said about this one.
    if status.observedGeneration == nil or status.observedGeneration == -1
        or (generation ~= nil and status.observedGeneration ~= generation) then
      health.status = "Progressing"
      health.message = "Waiting for the operator to reconcile this generation"
      return health
    end

    local ready = find(status.conditions, "Ready")
    local reconciling = find(status.conditions, "Reconciling")
    local stalled = find(status.conditions, "Stalled")

    if obj.spec ~= nil and obj.spec.paused == true then
      health.status = "Suspended"
      health.message = "Paused by spec.paused"
    elseif is_true(stalled) then
      health.status = "Degraded"
      health.message = stalled.message
    elseif is_true(reconciling) then
      health.status = "Progressing"
      health.message = reconciling.message
    elseif is_true(ready) then
      health.status = "Healthy"
      health.message = ready.message
    else
      health.status = "Progressing"
      health.message = ready ~= nil and ready.message or "Waiting for the operator"
    end

    return health
  resource.customizations.health.tidemill.dev_Topic: |
    -- Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
    -- Health of a Cluster, Topic, ConsumerGroup, Exchange, Mirror, Schema or User of tidemill.dev, as its conditions say it. Agrees with kstatus.
    local health = {}

    local function find(conditions, wanted)
      for _, condition in ipairs(conditions or {}) do
        if condition.type == wanted then
          return condition
        end
      end
      return nil
    end

    local function is_true(condition)
      return condition ~= nil and condition.status == "True"
    end

    local status = obj.status or {}
    local generation = obj.metadata.generation

    -- Whatever is said about an older generation, or by nobody, is not said about this one.
    if status.observedGeneration == nil or status.observedGeneration == -1
        or (generation ~= nil and status.observedGeneration ~= generation) then
      health.status = "Progressing"
      health.message = "Waiting for the operator to reconcile this generation"
      return health
    end

    local ready = find(status.conditions, "Ready")
    local reconciling = find(status.conditions, "Reconciling")
    local stalled = find(status.conditions, "Stalled")

    if obj.spec ~= nil and obj.spec.paused == true then
      health.status = "Suspended"
      health.message = "Paused by spec.paused"
    elseif is_true(stalled) then
      health.status = "Degraded"
      health.message = stalled.message
    elseif is_true(reconciling) then
      health.status = "Progressing"
      health.message = reconciling.message
    elseif is_true(ready) then
      health.status = "Healthy"
      health.message = ready.message
    else
      health.status = "Progressing"
      health.message = ready ~= nil and ready.message or "Waiting for the operator"
    end

    return health
  resource.customizations.health.tidemill.dev_ConsumerGroup: |
    -- Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
    -- Health of a Cluster, Topic, ConsumerGroup, Exchange, Mirror, Schema or User of tidemill.dev, as its conditions say it. Agrees with kstatus.
    local health = {}

    local function find(conditions, wanted)
      for _, condition in ipairs(conditions or {}) do
        if condition.type == wanted then
          return condition
        end
      end
      return nil
    end

    local function is_true(condition)
      return condition ~= nil and condition.status == "True"
    end

    local status = obj.status or {}
    local generation = obj.metadata.generation

    -- Whatever is said about an older generation, or by nobody, is not said about this one.
    if status.observedGeneration == nil or status.observedGeneration == -1
        or (generation ~= nil and status.observedGeneration ~= generation) then
      health.status = "Progressing"
      health.message = "Waiting for the operator to reconcile this generation"
      return health
    end

    local ready = find(status.conditions, "Ready")
    local reconciling = find(status.conditions, "Reconciling")
    local stalled = find(status.conditions, "Stalled")

    if obj.spec ~= nil and obj.spec.paused == true then
      health.status = "Suspended"
      health.message = "Paused by spec.paused"
    elseif is_true(stalled) then
      health.status = "Degraded"
      health.message = stalled.message
    elseif is_true(reconciling) then
      health.status = "Progressing"
      health.message = reconciling.message
    elseif is_true(ready) then
      health.status = "Healthy"
      health.message = ready.message
    else
      health.status = "Progressing"
      health.message = ready ~= nil and ready.message or "Waiting for the operator"
    end

    return health
  resource.customizations.health.tidemill.dev_Exchange: |
    -- Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
    -- Health of a Cluster, Topic, ConsumerGroup, Exchange, Mirror, Schema or User of tidemill.dev, as its conditions say it. Agrees with kstatus.
    local health = {}

    local function find(conditions, wanted)
      for _, condition in ipairs(conditions or {}) do
        if condition.type == wanted then
          return condition
        end
      end
      return nil
    end

    local function is_true(condition)
      return condition ~= nil and condition.status == "True"
    end

    local status = obj.status or {}
    local generation = obj.metadata.generation

    -- Whatever is said about an older generation, or by nobody, is not said about this one.
    if status.observedGeneration == nil or status.observedGeneration == -1
        or (generation ~= nil and status.observedGeneration ~= generation) then
      health.status = "Progressing"
      health.message = "Waiting for the operator to reconcile this generation"
      return health
    end

    local ready = find(status.conditions, "Ready")
    local reconciling = find(status.conditions, "Reconciling")
    local stalled = find(status.conditions, "Stalled")

    if obj.spec ~= nil and obj.spec.paused == true then
      health.status = "Suspended"
      health.message = "Paused by spec.paused"
    elseif is_true(stalled) then
      health.status = "Degraded"
      health.message = stalled.message
    elseif is_true(reconciling) then
      health.status = "Progressing"
      health.message = reconciling.message
    elseif is_true(ready) then
      health.status = "Healthy"
      health.message = ready.message
    else
      health.status = "Progressing"
      health.message = ready ~= nil and ready.message or "Waiting for the operator"
    end

    return health
  resource.customizations.health.tidemill.dev_Mirror: |
    -- Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
    -- Health of a Cluster, Topic, ConsumerGroup, Exchange, Mirror, Schema or User of tidemill.dev, as its conditions say it. Agrees with kstatus.
    local health = {}

    local function find(conditions, wanted)
      for _, condition in ipairs(conditions or {}) do
        if condition.type == wanted then
          return condition
        end
      end
      return nil
    end

    local function is_true(condition)
      return condition ~= nil and condition.status == "True"
    end

    local status = obj.status or {}
    local generation = obj.metadata.generation

    -- Whatever is said about an older generation, or by nobody, is not said about this one.
    if status.observedGeneration == nil or status.observedGeneration == -1
        or (generation ~= nil and status.observedGeneration ~= generation) then
      health.status = "Progressing"
      health.message = "Waiting for the operator to reconcile this generation"
      return health
    end

    local ready = find(status.conditions, "Ready")
    local reconciling = find(status.conditions, "Reconciling")
    local stalled = find(status.conditions, "Stalled")

    if obj.spec ~= nil and obj.spec.paused == true then
      health.status = "Suspended"
      health.message = "Paused by spec.paused"
    elseif is_true(stalled) then
      health.status = "Degraded"
      health.message = stalled.message
    elseif is_true(reconciling) then
      health.status = "Progressing"
      health.message = reconciling.message
    elseif is_true(ready) then
      health.status = "Healthy"
      health.message = ready.message
    else
      health.status = "Progressing"
      health.message = ready ~= nil and ready.message or "Waiting for the operator"
    end

    return health
  resource.customizations.health.tidemill.dev_Schema: |
    -- Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
    -- Health of a Cluster, Topic, ConsumerGroup, Exchange, Mirror, Schema or User of tidemill.dev, as its conditions say it. Agrees with kstatus.
    local health = {}

    local function find(conditions, wanted)
      for _, condition in ipairs(conditions or {}) do
        if condition.type == wanted then
          return condition
        end
      end
      return nil
    end

    local function is_true(condition)
      return condition ~= nil and condition.status == "True"
    end

    local status = obj.status or {}
    local generation = obj.metadata.generation

    -- Whatever is said about an older generation, or by nobody, is not said about this one.
    if status.observedGeneration == nil or status.observedGeneration == -1
        or (generation ~= nil and status.observedGeneration ~= generation) then
      health.status = "Progressing"
      health.message = "Waiting for the operator to reconcile this generation"
      return health
    end

    local ready = find(status.conditions, "Ready")
    local reconciling = find(status.conditions, "Reconciling")
    local stalled = find(status.conditions, "Stalled")

    if obj.spec ~= nil and obj.spec.paused == true then
      health.status = "Suspended"
      health.message = "Paused by spec.paused"
    elseif is_true(stalled) then
      health.status = "Degraded"
      health.message = stalled.message
    elseif is_true(reconciling) then
      health.status = "Progressing"
      health.message = reconciling.message
    elseif is_true(ready) then
      health.status = "Healthy"
      health.message = ready.message
    else
      health.status = "Progressing"
      health.message = ready ~= nil and ready.message or "Waiting for the operator"
    end

    return health
  resource.customizations.health.tidemill.dev_User: |
    -- Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
    -- Health of a Cluster, Topic, ConsumerGroup, Exchange, Mirror, Schema or User of tidemill.dev, as its conditions say it. Agrees with kstatus.
    local health = {}

    local function find(conditions, wanted)
      for _, condition in ipairs(conditions or {}) do
        if condition.type == wanted then
          return condition
        end
      end
      return nil
    end

    local function is_true(condition)
      return condition ~= nil and condition.status == "True"
    end

    local status = obj.status or {}
    local generation = obj.metadata.generation

    -- Whatever is said about an older generation, or by nobody, is not said about this one.
    if status.observedGeneration == nil or status.observedGeneration == -1
        or (generation ~= nil and status.observedGeneration ~= generation) then
      health.status = "Progressing"
      health.message = "Waiting for the operator to reconcile this generation"
      return health
    end

    local ready = find(status.conditions, "Ready")
    local reconciling = find(status.conditions, "Reconciling")
    local stalled = find(status.conditions, "Stalled")

    if obj.spec ~= nil and obj.spec.paused == true then
      health.status = "Suspended"
      health.message = "Paused by spec.paused"
    elseif is_true(stalled) then
      health.status = "Degraded"
      health.message = stalled.message
    elseif is_true(reconciling) then
      health.status = "Progressing"
      health.message = reconciling.message
    elseif is_true(ready) then
      health.status = "Healthy"
      health.message = ready.message
    else
      health.status = "Progressing"
      health.message = ready ~= nil and ready.message or "Waiting for the operator"
    end

    return health
  resource.customizations.health.argoproj.io_Application: |
    -- Generated from crates/crd/application-health.lua: cargo run -p tidemill-crd --example generate
    -- Health of an Application that another Application deploys. Without it, the parent's sync waves do not wait.
    local status = obj.status or {}
    local health = status.health or {}
    local sync = status.sync or {}

    -- Since Argo CD 3.4, an Application can be Healthy while some of its resources are missing.
    if health.status == "Healthy" and sync.status ~= "Synced" then
      return { status = "Progressing", message = "Waiting for the Application to be synced" }
    end

    return { status = health.status or "Progressing", message = health.message or "" }
