local Account = {} Account.__index = Account
function Account.new(b) return setmetatable({balance = b}, Account) end
function Account:deposit(v) self.balance = self.balance + v end
function Account:get() return self.balance end
local total = 0
for i = 1, 2000000 do local a = Account.new(i) a:deposit(5) total = total + a:get() end
print(total)
local function counter() local c = 0 return function() c = c + 1 return c end end
local n = 0
for i = 1, 500000 do local f = counter() f() n = n + f() end
print(n)
local co = coroutine.wrap(function() for i = 1, 1000000 do coroutine.yield(i) end end)
local s = 0 for i = 1, 1000000 do s = s + co() end print(s)
local t = {} for i = 1, 1000 do t["k" .. i] = i end
local x = 0 for r = 1, 1000 do for k, v in pairs(t) do x = x + v end end print(x)
