apiVersion: v1
kind: Secret
metadata:
  name: nsquorum
stringData: # from ../settings
  secret: ""
  token: ""
  tokens: operator operator HASH
