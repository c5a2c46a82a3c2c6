services:
  unbounded: {image: web, x-cluster: {scale: {cpu: 0%}}}
  reversed: {image: web, x-cluster: {scale: {min: 5, max: 2}}}
  unmeasured: {image: web, x-cluster: {scale: {max: 2, memory: 80%, requests: 50/s}}}
  global: {image: web, deploy: {mode: global}, x-cluster: {scale: {max: 2}}}
