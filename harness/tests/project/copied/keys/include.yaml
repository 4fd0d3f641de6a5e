include: [parts/included.yaml]
