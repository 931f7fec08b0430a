apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: ${address}
port: 10250
healthzBindAddress: ${address}
authentication:
  anonymous: { enabled: true }
  webhook: { enabled: false }
authorization: { mode: AlwaysAllow }
containerRuntimeEndpoint: unix://${node}/containerd.sock
podLogsDir: ${node}/logs
staticPodPath: ${node}/static
clusterDNS: ["${gateway}"]
clusterDomain: cluster.local
resolvConf: ""
# Works with either generation of control groups, and takes no part of the machine for itself.
failCgroupV1: false
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
localStorageCapacityIsolation: false
# Images are loaded by hand and are nowhere else: none is ever removed to make room.
imageGCHighThresholdPercent: 100
evictionHard: { nodefs.available: "1%", imagefs.available: "1%", memory.available: 100Mi }
nodeStatusUpdateFrequency: 4s
syncFrequency: 5s
featureGates:
  # The kubelet can mistake a force-deleted pod for a resized one. It then crashes, because `cgroupsPerQOS` is off.
  InPlacePodVerticalScaling: false
