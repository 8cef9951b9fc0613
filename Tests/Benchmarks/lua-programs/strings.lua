local parts = {}
for i = 1, 1000000 do parts[#parts + 1] = "item" .. i .. ";" end
local s = table.concat(parts)
print(#s)
local t = ""
for i = 1, 20000 do t = t .. "x" end
print(#t)
local n = 0
for i = 1, 2000000 do local k = "k" .. (i % 1000) n = n + #k end
print(n)
