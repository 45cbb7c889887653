-- It runs before each new version, while the old one still serves.
set client_min_messages = warning;
create table if not exists stock (product text primary key, amount integer not null);
insert into stock values ('apples', 12) on conflict do nothing;
