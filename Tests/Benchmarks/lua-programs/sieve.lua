local count = 0
for r = 1, 10 do
  local flags = {}
  local n = 500000
  for i = 2, n do flags[i] = true end
  count = 0
  for i = 2, n do
    if flags[i] then
      count = count + 1
      for j = i * i, n, i do flags[j] = false end
    end
  end
end
print(count)
