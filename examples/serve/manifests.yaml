# Two copies of pawl serve: see docs/guides/serve.md#kubernetes.
#
# The pods meet the restricted PodSecurity level, and their namespace reaches them at http://pawl:7295.
# The probes need no login. /readyz waits up to 2 s for the store, and returns 503 if it is unavailable.
# It is no liveness probe, because a restart does not repair the store.
# The server exits within 10 s of SIGTERM. It does not watch its files: after you change the Secret,
# run kubectl rollout restart deployment/pawl. It warns that others can read the secret files, because the
# pod needs them readable by group 65532.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pawl
spec:
  replicas: 2
  selector:
    matchLabels: {app: pawl}
  template:
    metadata:
      labels: {app: pawl}
    spec:
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: pawl
          image: registry.example.com/pawl:VERSION
          args: ["serve", "--listen", ":7295", "--users", "/secret/users", "--rights", "/secret/rights", "--password-file", "/secret/password"]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          env:
            - name: PAWL_URL
              value: rediss://lock.example.com
          ports:
            - {name: http, containerPort: 7295}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            timeoutSeconds: 3
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: pawl, defaultMode: 0440}
---
apiVersion: v1
kind: Service
metadata:
  name: pawl
spec:
  selector: {app: pawl}
  ports:
    - {name: http, port: 7295, targetPort: http}
