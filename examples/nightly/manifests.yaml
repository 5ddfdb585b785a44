# A job that runs at most once a night: see docs/guides/cron.md#kubernetes.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  # The period of a run that starts hours late would block the next night's run.
  startingDeadlineSeconds: 1800
  jobTemplate:
    spec:
      # A failed report uses up the period, so a retry would skip it and succeed, hiding the failure.
      backoffLimit: 0
      # A pod that never starts would block all later Jobs. Keep this above --max-runtime, plus 10 minutes
      # for an outage of the store.
      activeDeadlineSeconds: 25200
      template:
        spec:
          serviceAccountName: nightly
          restartPolicy: Never
          terminationGracePeriodSeconds: 30
          containers:
            - name: report
              image: registry.example.com/report:1.0
              command: ["pawl", "once", "--every", "24h", "--max-runtime", "6h", "-E", "0", "nightly", "--", "/usr/local/bin/report"]
              env:
                - name: NAMESPACE
                  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
                - name: PAWL_URL
                  value: kubernetes://$(NAMESPACE)
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: nightly
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: nightly
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: nightly
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: nightly}
subjects:
  - {kind: ServiceAccount, name: nightly}
