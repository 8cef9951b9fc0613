local seed = 42
local function random() seed = (seed * 16807) % 2147483647 return seed end
local t = {}
for i = 1, 200000 do t[i] = random() end
table.sort(t)
print(t[1], t[150000], t[200000])
for i = 1, 200000 do t[i] = random() end
table.sort(t, function(a, b) return a > b end)
print(t[1], t[150000], t[200000])
local s = {}
for i = 1, 100000 do s[i] = "k" .. random() end
table.sort(s)
print(s[1], s[100000])
