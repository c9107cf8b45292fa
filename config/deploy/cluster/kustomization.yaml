# Three nodes and three etcd members on Kubernetes 1.31 or later. See docs/operations/deployment.md#cluster-on-kubernetes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: polylog
resources: [kubernetes-etcd.yaml, kubernetes-polylog.yaml]
configMapGenerator:
  - name: polylog
    files: [polylog.toml]
images:
  # Replace newName and newTag with the image that you have pushed.
  - { name: polylog, newName: localhost/polylog, newTag: 0.13.0 }
