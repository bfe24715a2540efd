# Replaces the image of grainkeeper.yaml.
image: ""
