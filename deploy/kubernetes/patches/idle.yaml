# A patch for the StatefulSet of bank-cluster.yaml, for a restore: deploy/kubernetes/README.md.
# The pods have their volumes and their configuration, but run no node.
spec:
  replicas: 3
  updateStrategy:
    rollingUpdate:
      partition: 0  # An update that has stopped leaves a higher one, whose pods would run their nodes.
  template:
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: bankd
          command: [sleep, infinity]
          args: null
          readinessProbe: null
          livenessProbe: null
