# A sweep or a storm as an Indexed Job, for Kubernetes 1.33 or later. It needs an image with `wavetank`, bash and the
# programs under test, and a PersistentVolumeClaim `sweeps` on which all pods can write and lock files (ReadWriteMany).
# Put job.sh and your own scenario there.
#
#   kubectl apply -f kubernetes.yaml
#   kubectl get job wavetank-sweep --watch                              until it is Complete or Failed
#   kubectl patch job wavetank-merge -p '{"spec": {"suspend": false}}'
#   kubectl logs --follow job/wavetank-merge
#
# To finish an incomplete sweep, run `kubectl delete -f kubernetes.yaml` and repeat these commands.
apiVersion: v1
kind: ConfigMap
metadata:
  name: wavetank-sweep
data:  # job.sh describes these variables
  SCENARIO: swarm
  STORM: ""
  SEEDS: 0..10000
  BUDGET: ""
  SHARDS: "10"  # must equal `completions`
  OUT: sweep    # another for each commit
  KNOWN: ""
  BASELINE: ""
  SEARCH: ""
  REMEMBER: "false"
---
apiVersion: batch/v1
kind: Job
metadata:
  name: wavetank-sweep
spec:
  completionMode: Indexed
  completions: 10
  parallelism: 10
  backoffLimitPerIndex: 3
  podFailurePolicy:
    rules:
      # An evicted pod is always replaced, and the new pod resumes the shard.
      - action: Ignore
        onPodConditions:
          - {type: DisruptionTarget, status: "True"}
      # A finding, an invalid command or an invalid file would recur on every retry. The other shards continue.
      - action: FailIndex
        onExitCodes: {operator: In, values: [1, 2, 3, 4, 5, 6, 7, 8, 64, 65]}
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: sweep
          image: registry.example/wavetank:0.3.0
          command:
            - sh
            - -c
            - exec bash job.sh shard $((JOB_COMPLETION_INDEX + 1)) --jobs 4 --memory 1GiB
          envFrom:
            - configMapRef: {name: wavetank-sweep}
          resources:
            requests: {cpu: "4", memory: 5Gi}
            limits: {memory: 5Gi}
          workingDir: /sweeps
          volumeMounts:
            - {name: sweeps, mountPath: /sweeps}
      volumes:
        - name: sweeps
          persistentVolumeClaim: {claimName: sweeps}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: wavetank-merge
spec:
  suspend: true
  backoffLimit: 0
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions:
          - {type: DisruptionTarget, status: "True"}
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: merge
          image: registry.example/wavetank:0.3.0
          command: [bash, job.sh, merge]
          envFrom:
            - configMapRef: {name: wavetank-sweep}
          resources:
            requests: {cpu: "4", memory: 4Gi}  # 0.4 kB per seed, and replays that find the causes of failures
          workingDir: /sweeps
          volumeMounts:
            - {name: sweeps, mountPath: /sweeps}
      volumes:
        - name: sweeps
          persistentVolumeClaim: {claimName: sweeps}
