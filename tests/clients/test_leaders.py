"""A client moves each topic's requests to the topic's leader, and never to a forwarding node or another cluster."""

import contextlib
import functools
import http.client
import socket
import unittest

from harness.nodes import Node
from harness.processes import PATIENCE_S
from harness.waiting import until, wait_for

from cluster import BINARY, Cluster, run, shared_cluster, single_node
from drivers import Client, Driver, Worker, expect, play, shared_drivers, with_each_library
from proxy import Answer, HeldAnswer, Proxy, Request, node_error


class Addresses:
    """A proxy before each given node. `visits` has the number of the proxy for each request but pings."""

    def __init__(self, cluster: Cluster, nodes: list[Node]) -> None:
        self.cluster = cluster
        self.visits: list[int] = []
        self.proxies: list[Proxy] = []
        for number, node in enumerate(nodes):
            proxy = Proxy(cluster, "/", usual_step=functools.partial(self.pass_on, number))
            proxy.node = node
            self.proxies.append(proxy)

    def pass_on(self, number: int, request: Request) -> Answer:
        self.visits.append(number)
        return request.forward()

    def break_down(self, number: int) -> None:
        def fail(_: Request) -> Answer:
            self.visits.append(number)
            return node_error(503, "RECOVERING")

        self.proxies[number].usual_step = fail

    def client(self, driver: Driver, account: str, **options: bool) -> Client:
        servers = [proxy.url for proxy in self.proxies]
        return driver.client(servers=servers, token=self.cluster.token(account), **options)

    def latest_nodes(self, count: int) -> set[Node]:
        return {self.proxies[number].node for number in self.visits[-count:]}


def followers(cluster: Cluster, topic: str) -> list[Node]:
    leader = cluster.leader(topic)
    return [node for node in cluster.nodes if node is not leader]


def leader_last(cluster: Cluster, topic: str) -> Addresses:
    return Addresses(cluster, [*followers(cluster, topic), cluster.leader(topic)])


def publish(client: Client, topic: str, count: int = 1) -> None:
    for _ in range(count):
        expect(client.publish(topic, "x"), outcome="ok")


def finish(worker: Worker, count: int) -> None:
    for _ in range(count):
        worker.settle(worker.take())


class Leaders(unittest.TestCase):
    def test_the_search_skips_another_cluster_and_logs_that_once(self) -> None:
        cluster = shared_cluster()
        stranger = single_node()

        def scene(driver: Driver) -> None:
            topic = stranger.configure(cluster.new_topic())
            nodes = [followers(cluster, topic)[0], stranger.nodes[0], cluster.leader(topic)]
            of_shop, of_worker = Addresses(cluster, nodes), Addresses(cluster, nodes)
            publish(of_shop.client(driver, "shop"), topic, 4)
            stranger.publish(topic, "foreign")
            worker = of_worker.client(driver, "billing").worker(topic)
            for _ in range(3):
                worker.settle(expect(worker.take(), body="x"))
            worker.stop_after(expect(worker.take(), body="x"))
            self.assertEqual(stranger.states(topic), ["waiting"])
            for addresses in (of_shop, of_worker):
                self.assertEqual(addresses.visits[:4], [0, 0, 2, 2])
                self.assertEqual(len(driver.log_lines("belongs to another cluster", addresses.proxies[1].address)), 1)

        play(self, scene)

    @with_each_library
    def test_publishes_move_to_the_leader_with_one_ping_for_each_move(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = leader_last(cluster, topic)
        shop = addresses.client(driver, "shop")
        expect(shop.publish_batch(topic, ["x"]), outcome="ok")
        publish(shop, topic, 4)
        self.assertEqual(addresses.visits, [0, 1, 2, 2, 2])
        self.assertEqual([len(proxy.pings) for proxy in addresses.proxies], [0, 1, 1])
        self.assertEqual(cluster.states(topic), ["waiting"] * 5)

    @with_each_library
    def test_the_search_risks_no_message_at_a_hanging_address(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = leader_last(cluster, topic)
        held = HeldAnswer()
        self.addCleanup(held.released.set)
        hanging = addresses.proxies[1]
        hanging.usual_step = held
        hanging.ping_step = held
        shop = addresses.client(driver, "shop")
        for _ in range(4):
            # This timeout ends before silence counts as a failure.
            expect(shop.publish(topic, "x", timeout=5), outcome="ok")
        self.assertEqual(addresses.visits, [0, 0, 2, 2])
        self.assertEqual(cluster.states(topic), ["waiting"] * 4)
        publish(shop, cluster.new_topic(), 3)
        self.assertEqual(hanging.requests, [])
        self.assertEqual(len(hanging.pings), 1)

    @with_each_library
    def test_a_worker_moves_to_the_leader(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        cluster.publish(topic, *"abcde")
        addresses = leader_last(cluster, topic)
        worker = addresses.client(driver, "billing").worker(topic)
        finish(worker, 4)
        worker.stop_after(worker.take())
        self.assertEqual(addresses.visits[:5], [0, 1, 2, 2, 2])
        cluster.until_states(topic)

    @with_each_library
    def test_a_client_can_stay_at_the_first_address(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = leader_last(cluster, topic)
        publish(addresses.client(driver, "shop", prefer_leader=False), topic, 3)
        worker = addresses.client(driver, "billing", prefer_leader=False).worker(topic)
        finish(worker, 2)
        worker.stop_after(worker.take())
        self.assertEqual(set(addresses.visits), {0})

    @with_each_library
    def test_a_round_in_vain_stops_the_search_of_its_topic(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = Addresses(cluster, followers(cluster, topic))
        shop = addresses.client(driver, "shop")
        publish(shop, topic, 5)
        self.assertEqual(addresses.visits, [0, 1, 1, 1, 1])
        publish(shop, cluster.new_topic())
        self.assertEqual(addresses.visits[5:], [0])

    @with_each_library
    def test_the_search_skips_a_failed_address(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = Addresses(cluster, [cluster.leader(topic), *followers(cluster, topic)])
        addresses.break_down(0)
        publish(addresses.client(driver, "shop"), topic, 4)
        self.assertEqual(addresses.visits, [0, 1, 2, 2, 2])

    @with_each_library
    def test_all_topics_leave_a_failed_address(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = Addresses(cluster, [cluster.leader(topic)] * 2)
        shop = addresses.client(driver, "shop")
        publish(shop, topic)
        addresses.break_down(0)
        publish(shop, cluster.new_topic())
        publish(shop, topic)
        self.assertEqual(addresses.visits, [0, 0, 1, 1])

    @with_each_library
    def test_concurrent_requests_move_their_topic_once(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = leader_last(cluster, topic)
        held = HeldAnswer()
        addresses.proxies[0].script = iter([held])
        shop = addresses.client(driver, "shop")
        slow = shop.begin_publish(topic, "x")
        wait_for("the held answer", held.arrived.is_set)
        publish(shop, topic)
        held.released.set()
        expect(slow.take(), outcome="ok")
        publish(shop, topic)
        self.assertEqual(addresses.visits, [0, 1])


class ForwardingNode(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.stranger = single_node()
        cls.host = shared_cluster().forwarding_node()
        cls.addClassCleanup(cls.host.stop)
        wait_for("the forwarding node to know its cluster", cls.names_its_cluster)

    @classmethod
    def names_its_cluster(cls) -> bool:
        with contextlib.closing(http.client.HTTPConnection(cls.host.http, timeout=PATIENCE_S)) as connection:
            connection.request("POST", "/publish?topic=invoices")
            return "X-NSQ-Cluster" in connection.getresponse().headers

    def test_it_says_that_it_knows_no_cluster_until_it_has_reached_one(self) -> None:
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        host = shared_cluster().forwarding_node(f"https://127.0.0.1:{silent.getsockname()[1]}")
        self.addCleanup(host.stop)
        with contextlib.closing(http.client.HTTPConnection(host.http, timeout=PATIENCE_S)) as connection:
            connection.request("GET", "/ping", headers={"X-NSQ-Cluster": "unknown"})
            self.assertEqual(connection.getresponse().headers["X-NSQ-Cluster"], "unknown")

    def host_second(self, cluster: Cluster, topic: str) -> Addresses:
        return Addresses(cluster, [followers(cluster, topic)[0], self.host, cluster.leader(topic)])

    def host_after_leader(self, driver: Driver, cluster: Cluster, topic: str) -> tuple[Addresses, Client]:
        """The client has found the leader, which then fails."""
        addresses = Addresses(cluster, [followers(cluster, topic)[0], cluster.leader(topic), self.host])
        shop = addresses.client(driver, "shop")
        publish(shop, topic, 2)
        addresses.break_down(1)
        addresses.visits.clear()
        return addresses, shop

    @with_each_library
    def test_searches_store_nothing_there_and_then_skip_it(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = self.host_second(cluster, topic)
        shop = addresses.client(driver, "shop")
        publish(shop, topic, 3)
        self.assertEqual(addresses.visits, [0, 0, 2])
        # Another topic still begins at the client's own address.
        other = cluster.new_topic()
        publish(shop, other, 3)
        self.assertEqual(addresses.visits[3], 0)
        self.assertEqual([ping.answer.status for ping in addresses.proxies[1].pings], [409])
        self.assertEqual(addresses.proxies[1].requests, [])
        self.assertEqual(cluster.states(topic), ["waiting"] * 3)

    @with_each_library
    def test_a_worker_passes_it_without_an_error(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        cluster.publish(topic, *"abc")
        addresses = self.host_second(cluster, topic)
        worker = addresses.client(driver, "billing").worker(topic)
        finish(worker, 2)
        worker.stop_after(worker.take())
        self.assertEqual(addresses.visits[:4], [0, 0, 2, 2])
        self.assertIsNone(worker.health().last_error)
        self.assertEqual(driver.log_lines(topic), [])
        cluster.until_states(topic)

    @with_each_library
    def test_its_refusal_leaves_no_doubt_about_the_message(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses, shop = self.host_after_leader(driver, cluster, topic)
        addresses.proxies[0].usual_step = node_error(400, "BAD_MESSAGE")
        expect(shop.publish(topic, "x"), outcome="refused", code="BAD_MESSAGE")
        self.assertEqual(addresses.proxies[2].requests[0].answer.status, 409)

    @with_each_library
    def test_a_retry_after_the_leaders_failure_passes_it(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses, shop = self.host_after_leader(driver, cluster, topic)
        publish(shop, topic, 2)
        self.assertEqual(addresses.visits, [1, 2, 0, 0])

    @with_each_library
    def test_it_takes_the_message_once_all_others_have_failed(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses, shop = self.host_after_leader(driver, cluster, topic)
        addresses.break_down(0)
        expect(shop.publish(topic, "x"), outcome="ok", id=None)
        self.assertEqual(addresses.visits, [1, 2, 0, 1, 2])
        cluster.until_states(topic, *["waiting"] * 3)

    @with_each_library
    def test_a_client_whose_first_address_it_is_stays_there(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        addresses = Addresses(cluster, [self.host, cluster.leader(topic)])
        publish(addresses.client(driver, "shop"), topic, 3)
        self.assertEqual(addresses.visits, [0, 0, 0])

    @with_each_library
    def test_it_counts_as_its_cluster(self, driver: Driver, cluster: Cluster) -> None:
        topic = cluster.new_topic()
        for first, second in [(cluster.leader(topic), self.host), (self.host, cluster.leader(topic))]:
            addresses = Addresses(cluster, [first, second])
            shop = addresses.client(driver, "shop", prefer_leader=False)
            publish(shop, topic)
            addresses.break_down(0)
            publish(shop, topic)
            self.assertEqual(addresses.visits, [0, 0, 1])
            self.assertEqual(driver.log_lines("another cluster", addresses.proxies[1].address), [])

    @with_each_library
    def test_it_takes_no_message_for_another_cluster(self, driver: Driver, cluster: Cluster) -> None:
        topic = self.stranger.configure(cluster.new_topic())
        addresses = Addresses(cluster, [self.stranger.nodes[0], self.host])
        shop = addresses.client(driver, "shop", prefer_leader=False)
        publish(shop, topic)
        addresses.proxies[0].script = iter([node_error(503, "RECOVERING")])
        publish(shop, topic)
        self.assertEqual([request.answer.status for request in addresses.proxies[1].requests], [421])
        self.assertEqual(self.stranger.states(topic), ["waiting"] * 2)


class Team:
    """One library's producer and worker, each with its own addresses."""

    def __init__(self, driver: Driver, cluster: Cluster, topic: str) -> None:
        self.shop_addresses = leader_last(cluster, topic)
        self.worker_addresses = leader_last(cluster, topic)
        self.shop = self.shop_addresses.client(driver, "shop")
        self.worker = self.worker_addresses.client(driver, "billing").worker(topic)


class ChangeOfLeader(unittest.TestCase):
    def setUp(self) -> None:
        # Leaders keep moving after a handover, which would disturb other tests.
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        self.topic = self.cluster.new_topic()
        self.teams = [Team(driver, self.cluster, self.topic) for driver in shared_drivers(False).values()]

    def until_all_hold_one(self) -> None:
        wait_for("a message at each worker", lambda: all(team.worker.qsize() for team in self.teams))

    def expect_all_at(self, leader: Node) -> None:
        """Two requests pass the followers, and two more show that a client stays."""
        for team in self.teams:
            publish(team.shop, self.topic, 5)
            self.assertEqual(team.shop_addresses.latest_nodes(2), {leader}, team.shop.driver.name)
        for _ in range(4):
            self.until_all_hold_one()
            for team in self.teams:
                finish(team.worker, 1)
        # A worker that holds a message sends nothing, so no request of it fails during a handover.
        self.until_all_hold_one()
        for team in self.teams:
            self.assertEqual(team.worker_addresses.latest_nodes(2), {leader}, team.shop.driver.name)

    def test_publishes_and_workers_follow_a_new_leader(self) -> None:
        cluster = self.cluster
        old_leader = cluster.leader(self.topic)
        self.expect_all_at(old_leader)
        # The old leader keeps answering, so only the header can move a client.
        run(BINARY, "node", "check", "--wait=30s", env=cluster.environment("ops", old_leader))
        until(lambda: cluster.leader(self.topic) is not old_leader, "another node leads the topic")
        self.expect_all_at(cluster.leader(self.topic))
        for team in self.teams:
            team.worker.stop_after(team.worker.take())
